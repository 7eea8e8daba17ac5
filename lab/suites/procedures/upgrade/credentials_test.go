package upgrade

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/kvorum/kvorum/internal/testutil/certtest"
	"github.com/kvorum/kvorum/lab/harness"
)

// results has the expected result of a situation for each version that supports it.
type results map[version]string

// credentialSituations concern revocations, key files and "kvorum init".
var credentialSituations = []struct {
	name string
	run  func(*testing.T, version) string
	want results
}{
	{"serial number of another issuer", revokeOneClient(true), results{
		"0.6.0": "admitted: []", currentSource: "admitted: [bob]",
	}},
	{"list of an intermediate CA", revokeOneClient(false), results{
		"0.6.0": "admitted: [alice bob]", currentSource: "admitted: [bob]",
	}},
	{"restore of a point before a revocation", restoreEarlierPoint, results{
		"0.6.0": "admitted: [alice bob]", currentSource: "admitted: [bob]",
	}},
	{"restore of a snapshot", restoreSnapshotWithoutList, results{
		"0.6.0": "admitted: [alice bob]", currentSource: "admitted: [bob]",
	}},
	{"first list unreadable", firstListUnreadable, results{
		"0.6.0": "started", currentSource: "exit 2",
	}},
	{"two successors prepared", twoSuccessors, results{
		"0.5.0": "exit 0", "0.6.0": "exit 1", currentSource: "exit 0",
	}},
	{"retired key as typed", retiredKeyAsTyped, results{
		"0.6.0": "exit 0", currentSource: "exit 1",
	}},
	{"rotation step not installed", rotationStepNotInstalled, results{
		"0.6.0": "exit 2", currentSource: "exit 0",
	}},
	{"rebuild with a member that was down", rebuildTwice, results{
		"0.6.0": "left out", currentSource: "listed",
	}},
	{"emptied configuration", emptiedConfiguration, results{
		"0.6.0": "empty", currentSource: "repaired",
	}},
	{"obsolete ca-file", obsoleteCAFile, results{
		"0.5.0": "passes", "0.6.0": "fails", currentSource: "passes",
	}},
}

func TestCredentialSituations(t *testing.T) {
	t.Parallel()
	for _, s := range credentialSituations {
		for v, want := range s.want {
			t.Run(s.name+"/"+string(v), func(t *testing.T) {
				if got := s.run(t, v); got != want {
					t.Errorf("got %q, want %q", got, want)
				}
			})
		}
	}
}

func concatenate(t *testing.T, target string, sources ...string) string {
	var all []byte
	for _, source := range sources {
		data, err := os.ReadFile(source)
		must(t, err)
		all = append(all, data...)
	}
	certtest.Replace(t, target, all)
	return target
}

// twoLevels is a member whose clients alice and bob have certificates from an intermediate CA.
// alice has the same serial number as that CA.
type twoLevels struct {
	single
	root, issuing *certtest.Authority
	clients       map[string]certtest.Pair
	listFile      string
}

func newTwoLevels(t *testing.T, v version, trustsBoth bool) twoLevels {
	c := harness.NewCluster(t, harness.Config{
		Size: 1, Program: []string{v.program(t), "serve"}, Security: harness.MutualTLS,
	})
	s := twoLevels{single: single{c, c.Members[0]}, clients: make(map[string]certtest.Pair)}
	s.root = certtest.NewAuthority(t, c.Dir, "root")
	s.issuing = s.root.NewIntermediate("issuing")
	for _, name := range []string{"alice", "bob"} {
		pair := s.issuing.Issue(name, name)
		concatenate(t, pair.Cert, pair.Cert, s.issuing.File)
		s.clients[name] = pair
	}
	trusted := []string{c.CA.File, s.root.File}
	if trustsBoth {
		trusted = append(trusted, s.issuing.File)
	}
	s.listFile = concatenate(t, filepath.Join(c.Dir, "lists"), s.root.Revoke("root.crl", true),
		s.issuing.Revoke("issuing.crl", true, s.clients["alice"].Serial))
	s.member.Flags = append(s.member.Flags, "--shared-crl-file="+s.listFile,
		"--trusted-ca-file="+concatenate(t, filepath.Join(c.Dir, "trusted"), trusted...))
	return s
}

func (s twoLevels) admitted() string {
	var names []string
	for _, name := range []string{"alice", "bob"} {
		_, err := s.run("put", "k", "v", timeout, "--endpoints="+s.member.ClientURL(),
			"--cacert="+s.CA.File, "--cert="+s.clients[name].Cert, "--key="+s.clients[name].Key)
		if err == nil {
			names = append(names, name)
		}
	}
	return fmt.Sprint("admitted: ", names)
}

func revokeOneClient(trustsBoth bool) func(*testing.T, version) string {
	return func(t *testing.T, v version) string {
		s := newTwoLevels(t, v, trustsBoth)
		s.StartReady(s.member)
		return s.admitted()
	}
}

// restoreWithoutList restores the member as on a machine that has never had the revocation.
func (s twoLevels) restoreWithoutList(command ...string) string {
	s.Stop(s.member)
	s.Wipe(s.member)
	concatenate(s.T.(*testing.T), s.listFile, s.Dir+"/root.crl")
	_, err := s.run(slices.Concat(command, s.member.IdentityArgs())...)
	must(s.T, err)
	s.StartReady(s.member)
	return s.admitted()
}

func restoreEarlierPoint(t *testing.T, v version) string {
	s, archive := newTwoLevels(t, v, false), t.TempDir()
	revoking := concatenate(t, s.Dir+"/revoking", s.listFile)
	concatenate(t, s.listFile, s.Dir+"/root.crl")
	must(t, s.member.Start("--archive="+archive))
	s.member.AwaitReady()
	s.Until("the backup exists", func(context.Context) error {
		_, err := s.run("archive", "status", archive)
		return err
	})
	s.client("put", "k", "1")
	s.client("put", "k", "2")
	concatenate(t, s.listFile, revoking)
	if v == currentSource {
		s.member.AwaitLog("replicated the certificate revocation lists")
	}
	// A shutdown waits only briefly for the archive. This write follows the lists in the Raft log.
	s.client("put", "k", "3")
	s.awaitArchived(archive, 4)
	return s.restoreWithoutList("restore", "--from="+archive, "--rev=2")
}

// awaitArchived waits until a revision can be restored from an archive.
func (s single) awaitArchived(archive string, revision int64) {
	s.Until("the archive has the revision", func(context.Context) error {
		out, err := s.run("archive", "status", archive, "-o", "json")
		if err != nil {
			return err
		}
		var status struct{ Revision int64 }
		if err := json.Unmarshal([]byte(out.Stdout), &status); err != nil {
			return err
		}
		if status.Revision < revision {
			return fmt.Errorf("it ends at revision %d instead of %d", status.Revision, revision)
		}
		return nil
	})
}

func restoreSnapshotWithoutList(t *testing.T, v version) string {
	s := newTwoLevels(t, v, false)
	s.StartReady(s.member)
	s.client("snapshot", "save", "backup.db")
	return s.restoreWithoutList("snapshot", "restore", "backup.db")
}

func firstListUnreadable(t *testing.T, v version) string {
	s := newTwoLevels(t, v, true)
	lists, err := os.ReadFile(s.listFile)
	must(t, err)
	certtest.Replace(t, s.listFile, slices.Delete(lists, 40, 41))
	s.member.MayExit.Store(true)
	must(t, s.member.Start())
	if s.member.Ready(s.Ctx) == nil {
		return "started"
	}
	return fmt.Sprint("exit ", s.member.AwaitExit())
}

// twoSuccessors prepares the moves of two members, and installs the resulting lists on the third.
func twoSuccessors(t *testing.T, v version) string {
	c := harness.NewCluster(t, harness.Config{
		Size: 3, Program: []string{v.program(t), "serve"}, Args: func(m *harness.Member) []string {
			return []string{"--config-file=" + filepath.Join(m.Cluster.Dir, m.Name, "kvorum.yaml")}
		},
	})
	s := single{c, c.Members[0]}
	run := func(line string) harness.Output {
		out, err := s.run(strings.Fields(line)...)
		must(t, err)
		return out
	}
	// No other test uses these addresses, so the usual ports are free.
	subnet := fmt.Sprintf("127.45.%d.", os.Getpid()%250)
	run(strings.ReplaceAll("init prod m1=@1 m2=@2 m3=@3", "@", subnet))
	for _, m := range c.Members {
		dir := filepath.Join(c.Dir, m.Name)
		must(t, os.CopyFS(dir, os.DirFS(filepath.Join(c.Dir, "prod", m.Name))))
		text, err := os.ReadFile(dir + "/kvorum.yaml")
		must(t, err)
		paths := strings.NewReplacer("/etc/kvorum", dir, "/var/lib/kvorum", dir)
		certtest.Replace(t, dir+"/kvorum.yaml", []byte(paths.Replace(string(text))))
		must(t, m.Start())
	}
	admin := " --endpoints=https://" + subnet + "1:2379 --cacert=prod/ca.crt " +
		"--cert=prod/clients/root.crt --key=prod/clients/root.key --timeout="
	run("status --wait" + admin + "1m")
	run("init prod --remove m2 m2=" + subnet + "4")
	run("init prod --remove m3 m3=" + subnet + "5")
	patience := "1m"
	switch v {
	case currentSource:
		concatenate(t, c.Dir+"/m1/revoked.crl", c.Dir+"/prod/m1/revoked.crl")
		c.UntilTrue("m1 reports the list", func() bool {
			out, _ := s.run(strings.Fields("status -o json" + admin + "5s")...)
			return strings.Contains(out.Stdout, "revocation_deferred")
		})
	case "0.6.0":
		concatenate(t, c.Dir+"/m1/revoked.crl", c.Dir+"/prod/m1/revoked.crl")
		s.member.AwaitLog("because its certificate was revoked")
		patience = "2s"
	}
	_, err := s.run(strings.Fields("put k v" + admin + patience)...)
	return exitStatus(t, err)
}

// retiredKeyAsTyped restores a new backup with a key whose directive lacks a space.
func retiredKeyAsTyped(t *testing.T, v version) string {
	dir := t.TempDir()
	files := map[string]string{"both": "#kvorum: next-key-decrypts-only\n"}
	for _, name := range []string{"leaked", "new"} {
		key, err := age.GenerateX25519Identity()
		must(t, err)
		files[name] = key.String() + "\n"
		files["both"] += files[name]
	}
	for name, text := range files {
		certtest.Replace(t, filepath.Join(dir, name), []byte(text))
	}
	archive := t.TempDir()
	s := newSingle(t, v, "--archive="+archive, "--archive-key="+dir+"/both")
	s.StartReady(s.member)
	s.client("put", "k", "secret")
	s.Until("the backup exists", func(context.Context) error {
		_, err := s.run("archive", "status", archive, "--archive-key="+dir+"/new")
		return err
	})
	s.Stop(s.member)
	_, err := s.run("restore", "--from="+archive, "--archive-key="+dir+"/leaked",
		"--data-dir=read", "--rehearsal")
	return exitStatus(t, err)
}

// init runs "kvorum init", which must succeed.
func (s single) init(arguments string) {
	_, err := s.run(strings.Fields("init " + arguments)...)
	must(s.T, err)
}

// rotationStepNotInstalled tries to return to the first step.
func rotationStepNotInstalled(t *testing.T, v version) string {
	s := newSingle(t, v)
	for _, arguments := range []string{"a=10.0.0.1", "--rotate-ca=trust", "--rotate-ca=switch"} {
		s.init("prod " + arguments)
	}
	_, err := s.run("init", "prod", "--rotate-ca=undo")
	return exitStatus(t, err)
}

func rebuildTwice(t *testing.T, v version) string {
	s := newSingle(t, v)
	s.init("lost a=10.0.0.1 c=10.0.0.3")
	for _, name := range []string{"a", "c"} {
		must(t, os.CopyFS(s.Dir+"/saved/"+name, os.DirFS(s.Dir+"/lost/"+name)))
		s.init("prod --rebuild-from=saved")
	}
	if _, err := os.Stat(s.Dir + "/prod/c/install.sh"); err != nil {
		return "left out"
	}
	return "listed"
}

// emptiedConfiguration runs the merge of "install.sh --force".
func emptiedConfiguration(t *testing.T, v version) string {
	s := newSingle(t, v)
	s.init("prod a=10.0.0.1")
	certtest.Replace(t, s.Dir+"/installed", nil)
	s.init("--merge-config prod/a/kvorum.yaml prod/a/kvorum.yaml installed merged")
	merged, err := os.ReadFile(s.Dir + "/merged")
	must(t, err)
	if !strings.Contains(string(merged), "initial-cluster") {
		return "empty"
	}
	return "repaired"
}

// obsoleteCAFile looks for one finding: a single member has others too.
func obsoleteCAFile(t *testing.T, v version) string {
	c := harness.NewCluster(t, harness.Config{
		Size: 1, Program: []string{v.program(t), "serve"}, Security: harness.MutualTLS,
	})
	s := single{c, c.Members[0]}
	s.member.Env = []string{"ETCD_CA_FILE=" + c.CA.File}
	s.StartReady(s.member)
	out, _ := s.run(append([]string{"check", "production", "-o", "json", timeout},
		c.ClientFlags(s.member.ClientURL())...)...)
	switch {
	case !strings.Contains(out.Stdout, "too_few_members"):
		t.Fatal("the check has not run:", out)
	case strings.Contains(out.Stdout, "security_setting_ignored"):
		return "fails"
	}
	return "passes"
}
