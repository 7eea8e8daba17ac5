package upgrade

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/lab/harness"
)

// situations are procedures of an operator that need more than a probe of a running cluster.
var situations = []struct {
	name string
	run  func(*testing.T, version) string
	want string
	// wrongIn is the release that has another result, if any.
	wrongIn string
}{
	{"blank password, protected backup", blankPassword(true), "exit 0", "0.5.0"},
	{"blank password, open backup", blankPassword(false), "exit 2", ""},
	{"generated configuration file", generatedConfig, "exit 0", "0.5.0"},
	{"snapshots of Bitnami's image unavailable", bitnamiWithoutSnapshots, "good", "0.5.0"},
	{"total loss", totalLoss, "restore-backup", "0.5.0"},
	{"prune of an unused volume", pruneUnusedVolume, "exit 0", "0.5.0"},
	{"log cleanup after an upgrade", logCleanup, "good", "0.5.0"},
	{"cold copy over a renamed log", coldCopyOverRenamedLog, "rejected, then good", "0.5.0"},
	{"data volume restored beside its log", restoredDataVolume, "good", "0.6.0"},
	{"superseded copy", supersededCopy, "exit 1", "0.6.0"},
	{"writes of a campaign", campaignWrites, "1", "0.6.0"},
	{"snapshots to one spool file", spooledSnapshots, "4", "0.6.0"},
}

// TestSituations runs each situation with the current source, and with the release that has another
// result or else with the last one.
func TestSituations(t *testing.T) {
	t.Parallel()
	for _, s := range situations {
		for _, v := range []version{version(cmp.Or(s.wrongIn, lastRelease)), currentSource} {
			t.Run(s.name+"/"+string(v), func(t *testing.T) {
				got := s.run(t, v)
				if wrong := string(v) == s.wrongIn; wrong && got == s.want {
					t.Errorf("the known fault did not occur: got %q", got)
				} else if !wrong && got != s.want {
					t.Errorf("got %q, want %q", got, s.want)
				}
			})
		}
	}
}

// version is the name of a release, or currentSource.
type version string

const (
	currentSource version = "current"
	// beforeRename is the last release that names all segments of the Raft log *.log.
	beforeRename version = "0.4.0"
)

func (v version) program(t *testing.T) string {
	if v == currentSource {
		return harness.Program(t, "kvorum")
	}
	return releasedProgram(t, string(v))
}

// patience limits a wait that is known to be futile with release 0.5.0.
func (v version) patience() time.Duration {
	if v == "0.5.0" {
		return 5 * time.Second
	}
	return time.Minute
}

// single is a cluster of one member. Its commands use the member's binary.
type single struct {
	*harness.Cluster
	member *harness.Member
}

func newSingle(t *testing.T, v version, flags ...string) single {
	c := harness.NewCluster(t, harness.Config{
		Size: 1, Program: []string{v.program(t), "serve"}, Flags: flags,
	})
	return single{c, c.Members[0]}
}

func (s single) run(args ...string) (harness.Output, error) {
	return s.Run(slices.Concat(s.member.Program[:1], args)...)
}

// client runs a command against the member. It must succeed.
func (s single) client(args ...string) string {
	s.T.Helper()
	out, err := s.run(slices.Concat(args, s.ClientFlags(s.member.Client), []string{timeout})...)
	must(s.T, err)
	return strings.TrimSpace(out.Stdout)
}

const timeout = "--timeout=1m"

// restart starts the stopped member, and returns the value of the key "k" or else "rejected".
func (s single) restart() string {
	s.member.MayExit.Store(true)
	must(s.T, s.member.Start())
	if s.member.Ready(s.Ctx) != nil {
		return "rejected"
	}
	return s.client("get", "k")
}

// upgrade starts the stopped member with v, and waits for the rename of its segments in dir.
func (s single) upgrade(v version, dir string) {
	s.member.Program[0] = v.program(s.T.(*testing.T))
	s.Start(s.member)
	s.UntilTrue("the segments are renamed", func() bool {
		s.client("put", "other", "value")
		renamed, _ := filepath.Glob(filepath.Join(dir, "log", "*.seg"))
		return len(renamed) > 0
	})
}

func exitStatus(t *testing.T, err error) string {
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return fmt.Sprint("exit ", exit.ExitCode())
	}
	must(t, err)
	return "exit 0"
}

// blankPassword restores a snapshot in an environment whose root password has been blanked.
func blankPassword(hasAuth bool) func(*testing.T, version) string {
	return func(t *testing.T, v version) string {
		s := newSingle(t, v, "--bcrypt-cost=4")
		if hasAuth {
			s.member.Env = []string{"KVORUM_INITIAL_ROOT_PASSWORD=secret"}
			s.User, s.Password = "root", "secret"
		}
		s.StartReady(s.member)
		s.client("snapshot", "save", "backup.db")
		s.Env = []string{"KVORUM_INITIAL_ROOT_PASSWORD="}
		_, err := s.run("snapshot", "restore", "backup.db", "--data-dir=restored")
		return exitStatus(t, err)
	}
}

// generatedConfig checks a rolling restart after the start scripts have deleted their files.
func generatedConfig(t *testing.T, v version) string {
	dir := t.TempDir()
	c := harness.StartCluster(t, harness.Config{
		Size: 3, Program: []string{v.program(t), "serve"}, Args: func(m *harness.Member) []string {
			file := filepath.Join(dir, m.Name+".yaml")
			var lines string
			for _, flag := range m.EtcdArgs() {
				lines += strings.Replace(flag[len("--"):], "=", ": ", 1) + "\n"
			}
			must(t, os.WriteFile(file, []byte(lines), 0o600))
			return []string{"--config-file=" + file}
		},
	})
	canStop := slices.Concat(c.Program[:1], []string{"status", "--can-stop=m1"},
		c.ClientFlags(c.Endpoints()...))
	_, err := c.Run(append(canStop, "--wait", timeout)...)
	must(t, errors.Join(err, os.RemoveAll(dir)))
	_, err = c.Run(append(canStop, "--wait", "--timeout="+v.patience().String())...)
	return exitStatus(t, err)
}

// bitnamiWithoutSnapshots restarts a member of the image while its snapshots are not mounted.
func bitnamiWithoutSnapshots(t *testing.T, v version) string {
	if runtime.GOOS != "linux" {
		t.Skip("the scripts of the image need Linux")
	}
	s, source := newSingle(t, v), harness.Builder(t).Repo
	if v != currentSource {
		source = harness.ReleaseSource(t, string(v))
	}
	m, snapshots := s.member, filepath.Join(s.Dir, "snapshots")
	paths := strings.NewReplacer("/opt/bitnami/scripts/etcd/", s.Dir+"/", "/opt/bitnami/scripts",
		s.Dir, "/opt/bitnami", s.Dir, "/bitnami/etcd/data", m.Dir)
	for _, name := range []string{"libetcd.sh", "etcd-env.sh", "etcd/run.sh"} {
		script, err := os.ReadFile(filepath.Join(source, "deploy", "bitnami", name))
		must(t, err)
		must(t, os.WriteFile(filepath.Join(s.Dir, filepath.Base(name)),
			[]byte(paths.Replace(string(script))), 0o600))
	}
	must(t, os.Symlink(m.Program[0], filepath.Join(s.Dir, "etcd")))
	must(t, os.Mkdir(snapshots, 0o700))
	// The member's command line follows as the arguments of "bash -c", which ignores them.
	m.Prefix = []string{"bash", "-c", "exec bash " + filepath.Join(s.Dir, "run.sh")}
	m.Env = []string{
		"PATH=" + s.Dir + ":" + os.Getenv("PATH"), "ALLOW_NONE_AUTHENTICATION=yes",
		"ETCD_DISASTER_RECOVERY=yes", "ETCD_SNAPSHOTS_DIR=" + snapshots,
		"ETCD_LISTEN_CLIENT_URLS=" + m.ClientURL(), "ETCD_ADVERTISE_CLIENT_URLS=" + m.ClientURL(),
		"ETCD_LISTEN_PEER_URLS=" + m.PeerURL(), "ETCD_INITIAL_ADVERTISE_PEER_URLS=" + m.PeerURL(),
		"ETCD_INITIAL_CLUSTER=default=" + m.PeerURL(),
	}
	s.Start(m)
	s.client("put", "k", "good")
	s.Stop(m)
	must(t, os.Remove(snapshots))
	result := s.restart()

	s.Wipe(m)
	if m.RunToExit() == 0 {
		t.Error("a member without data did not reject the missing snapshots")
	}
	return result
}

// totalLoss returns the procedure for a rebuilt machine whose peers are lost too.
func totalLoss(t *testing.T, v version) string {
	c := harness.NewCluster(t, harness.Config{Size: 3, Program: []string{v.program(t)}})
	out, _ := c.Run(slices.Concat(c.Program, []string{"recover", "--all", "--dry-run", "-o=json"},
		c.Members[0].EtcdArgs())...) // it fails, because there is nothing to recover
	var result struct{ Procedure string }
	must(t, json.Unmarshal([]byte(out.Stdout), &result))
	return result.Procedure
}

func pruneUnusedVolume(t *testing.T, v version) string {
	s, volume := newSingle(t, v), t.TempDir()
	must(t, os.WriteFile(filepath.Join(volume, "README"), []byte("for backups"), 0o600))
	_, err := s.run("archive", "prune", volume)
	return exitStatus(t, err)
}

// logCleanup deletes all *.log files after an upgrade, next to Raft logs that no member has open:
// one that a recovery has kept, and that of a deleted logical cluster.
func logCleanup(t *testing.T, v version) string {
	s, tenant := newSingle(t, beforeRename), "127.0.0.1:"+harness.Port(t)
	m := s.member
	s.Start(m)
	s.Stop(m)
	_, err := s.run("recover", "--data-dir="+m.Dir, "--from="+m.Name, "--yes")
	must(t, err)
	s.Start(m)
	s.client("cluster", "create", "a", "--port="+strings.TrimPrefix(tenant, "127.0.0.1:"))
	_, err = s.run("put", "k", "good", "--endpoints="+tenant, timeout)
	must(t, err)
	s.client("cluster", "delete", "a")
	s.Stop(m)

	s.upgrade(v, m.Dir)
	var logs []string
	findLogs := func() (segments bool) {
		logs = nil
		// A file can be renamed during the walk, which is then repeated.
		err := filepath.WalkDir(m.Dir, func(path string, _ fs.DirEntry, err error) error {
			if strings.HasSuffix(path, ".log") {
				logs = append(logs, path)
			}
			return err
		})
		return err != nil || slices.ContainsFunc(logs, func(path string) bool {
			return filepath.Base(path) == "0000000000000001.log"
		})
	}
	poll := harness.Poll{Timeout: v.patience(), Interval: s.Poll.Interval}
	if poll.UntilTrue(s.Ctx, "no segment is *.log", func() bool { return !findLogs() }) != nil {
		return fmt.Sprint("the cleanup would delete ", logs)
	}
	for _, path := range logs {
		must(t, os.RemoveAll(path))
	}
	s.client("cluster", "undelete", "a")
	out, err := s.run("get", "k", "--endpoints="+tenant, timeout)
	must(t, err)
	return strings.TrimSpace(out.Stdout)
}

// coldCopyOverRenamedLog restores a copy from before an upgrade as a script for 0.4.0 does: it
// replaces the data directory, and unpacks the separate Raft log over the existing one.
func coldCopyOverRenamedLog(t *testing.T, v version) string {
	wal, backup := t.TempDir(), t.TempDir()
	s := newSingle(t, beforeRename, "--wal-dir="+wal)
	m := s.member
	s.Start(m)
	s.client("put", "k", "good")
	s.Stop(m)
	dirs := map[string]string{m.Dir: "data", wal: "wal"}
	for dir, name := range dirs {
		harness.RunIn(t, dir, "tar", "-cf", filepath.Join(backup, name), ".")
	}
	restore := func(deleted ...string) string {
		s.Kill(m)
		for _, dir := range deleted {
			must(t, errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700)))
		}
		for dir, name := range dirs {
			harness.RunIn(t, dir, "tar", "-xf", filepath.Join(backup, name))
		}
		return s.restart()
	}

	s.upgrade(v, wal)
	s.client("put", "k", "ruined")
	return restore(m.Dir) + ", then " + restore(m.Dir, wal)
}
