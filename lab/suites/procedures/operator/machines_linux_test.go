package operator

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/harness/simos"
	"github.com/kvorum/kvorum/lab/harness/simrun"
)

// shareLocation is the same on every machine, as a mount point is. Each process runs in its
// machine's directory, in which "nas" is a link to the share that the machine has mounted.
const shareLocation = "/proc/self/cwd/nas/kvorum"

// site is the processes and directories of one sequence:
//
//	files/a/        a machine; files/a/a is the mount point of its volume
//	files/aside-N/  a disk that is not mounted, or a share
//	a.log           the steps, and the output of all runs on a machine
type site struct {
	Config
	cluster   *harness.Cluster
	programs  binaries
	dir       string
	machines  []*harness.Member
	paths     map[*Disk]string // the current location of each disk
	bucket    *harness.Bucket  // nil unless the witness is in one
	fillers   []string         // the files that fill disks
	asideLast int
}

type binaries struct {
	kvorum, hostapp, etcdutl string
	world                    *simos.World      // in which they are installed, or nil
	fault                    *simrun.CallFault // nil except in a sweep
}

func newSite(t testing.TB, cfg Config, programs binaries) *site {
	s := &site{Config: cfg, programs: programs, paths: make(map[*Disk]string)}
	program := []string{programs.kvorum, "serve"}
	if cfg.Host {
		program = []string{programs.hostapp}
	}
	s.cluster = harness.NewCluster(t, harness.Config{
		Size: 2 * cfg.Size, Program: program, Env: harness.BucketCredentials, MayExit: true,
		Args: func(m *harness.Member) []string { return s.flags(slices.Index(s.machines, m)) },
	})
	s.cluster.KeepDir = true
	s.dir, s.machines = filepath.Join(s.cluster.Dir, "files"), s.cluster.Members
	check(os.Mkdir(s.dir, 0o700))
	if cfg.Bucket != "" {
		s.bucket = harness.NewBucket(t, cfg.Bucket == SlowBucket, cfg.Bucket == ThrottledBucket)
	}
	t.Cleanup(func() {
		s.cluster.Kill(s.machines...)
		harness.Must(t, os.RemoveAll(s.dir))
	})
	if harness.CanMount() {
		harness.MountMemory(t, s.dir, "2048m") // for speed
	}
	for m, member := range s.machines {
		home, name := filepath.Join(s.dir, only(m).String()), only(m%cfg.Size).String()
		log := filepath.Join(s.cluster.Dir, only(m).String()+".log")
		check(os.Mkdir(home, 0o700))
		member.Name, member.Initial = name, s.machines[m-m%s.Size:][:s.Size]
		member.Dir, member.Log = filepath.Join(home, name), filepath.Join(home, "log")
		member.Output = func() (io.WriteCloser, error) {
			return os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		}
	}
	return s
}

// flags returns the settings of a machine, which are the same for every start.
func (s *site) flags(m int) (flags []string) {
	member := s.machines[m]
	if s.Host {
		var peers []string
		for _, peer := range member.Initial {
			peers = append(peers, peer.Peer)
		}
		flags = []string{
			"--raft_id=" + member.Name, "--raft_data_dir=" + s.home(m) + "/",
			"--address=" + member.Peer, "--http=" + member.Client,
			"--join=" + strings.Join(peers, ","), fmt.Sprint("--bootstrap-expect=", s.Size),
			fmt.Sprint("--on-disk=", s.OnDisk),
		}
	} else {
		flags = []string{
			"--name=" + member.Name, "--data-dir=" + s.dataDir(m),
			"--listen-client-urls=" + member.ClientURL(), "--listen-peer-urls=" + member.PeerURL(),
			"--initial-cluster=" + harness.InitialCluster(member.Initial...),
			"--heartbeat-interval=50", "--election-timeout=500",
			fmt.Sprint("--autopilot=", s.Autopilot),
		}
	}
	if s.hasWitness() {
		flags = append(flags, "--witness="+s.witnessLocation())
	}
	return flags
}

func (s *site) witnessLocation() string {
	if s.bucket != nil {
		return s.bucket.Location()
	}
	return shareLocation
}

func (s *site) home(m int) string { return filepath.Dir(s.machines[m].Dir) }

func (s *site) dataDir(m int) string { return filepath.Join(s.machines[m].Dir, "data") }

func (s *site) kvorum(ctx context.Context, m int, args ...string) error {
	line, struckBefore := append([]string{s.programs.kvorum}, args...), s.programs.fault.HasStruck()
	err := s.execute(ctx, m, line)
	if err != nil && !struckBefore && s.programs.fault.HasStruck() { // the operator repeats it
		return s.execute(ctx, m, line)
	}
	return err
}

// execute runs a command on a machine, and logs its output there.
func (s *site) execute(ctx context.Context, m int, line []string) error {
	ctx, cancel := context.WithTimeout(ctx, *patience)
	defer cancel()
	cmd := s.cluster.Command(ctx, line...)
	cmd.Dir = s.home(m)
	out, err := harness.Run(cmd)
	s.note(m, "%s: %v\n%s%s", cmd, cmd.ProcessState, out.Stdout, out.Stderr)
	return err
}

func (s *site) note(m int, format string, args ...any) {
	log, err := s.machines[m].Output()
	if err == nil {
		_, err = fmt.Fprintf(log, "--- "+format+"\n", args...)
		err = errors.Join(err, log.Close())
	}
	if err != nil {
		s.cluster.T.Error(err)
	}
}

func (s *site) noteAll(step string) {
	for _, m := range s.production().list() {
		s.note(m, "%s %s", time.Now().UTC().Format("15:04:05.000"), step)
	}
}

// freeze suspends machines, and waits until none of their threads can change a file.
func (s *site) freeze(ctx context.Context, machines Machines) {
	for _, m := range machines.list() {
		_ = s.machines[m].Pause() // the process may have exited
	}
	for _, m := range machines.list() {
		check(poll(ctx, *patience, func() error {
			threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", s.machines[m].PID()))
			for _, path := range threads {
				stat, err := os.ReadFile(path)
				if err == nil && !bytes.Contains(stat, []byte(") T ")) {
					_ = s.machines[m].Signal(syscall.SIGSTOP) // it may have executed itself again
					return fmt.Errorf("%s has not been suspended", only(m))
				}
			}
			return nil
		}))
	}
}

func (s *site) thaw(machines Machines) {
	for _, m := range machines.list() {
		_ = s.machines[m].Resume() // the process may have exited
	}
}

// halt ends processes with SIGTERM or SIGKILL. If they are frozen, they end at the same moment.
func (s *site) halt(ctx context.Context, machines Machines, graceful bool) {
	if graceful {
		for _, m := range machines.list() {
			_ = s.machines[m].Signal(syscall.SIGTERM) // the process may have exited
		}
		s.thaw(machines)
		ctx, cancel := context.WithTimeout(ctx, procs.DefaultStopGrace)
		defer cancel()
		for _, m := range machines.list() {
			_, _ = s.machines[m].ExitStatus(ctx) // a process that is too slow is killed
		}
	}
	for _, m := range machines.list() {
		check(s.machines[m].Kill())
	}
}

// newAside returns a new directory with a copy of original, which may be "" for no files.
func (s *site) newAside(original string) string {
	s.asideLast++
	path := filepath.Join(s.dir, fmt.Sprint("aside-", s.asideLast))
	check(os.Mkdir(path, 0o700))
	if original != "" {
		check(os.CopyFS(path, os.DirFS(original)))
	}
	return path
}

// move moves a disk to a path that is missing or empty.
func (s *site) move(d *Disk, to string) {
	from := s.paths[d]
	err := syscall.Rename(from, to)
	if errors.Is(err, syscall.EXDEV) {
		err = errors.Join(os.CopyFS(to, os.DirFS(from)), os.RemoveAll(from))
	}
	check(err)
	s.paths[d] = to
}

func (s *site) share(m int) string {
	path, err := os.Readlink(filepath.Join(s.home(m), "nas"))
	check(err)
	return path
}

func (s *site) mountShare(machines Machines, path string) {
	for _, m := range machines.list() {
		link := filepath.Join(s.home(m), "nas")
		check(os.Symlink(path, link+".new"))
		check(os.Rename(link+".new", link))
	}
}

// recordsDiffer reports whether the two members see different versions of the witness's record.
func (s *site) recordsDiffer() bool {
	if !s.hasWitness() || s.share(0) == s.share(1) {
		return false
	}
	return !maps.Equal(s.records(0), s.records(1))
}

// record has the fields of a witness's record that the oracle needs.
type record struct {
	Witness, Member string
	Sequence        uint64
	Engaged         bool
}

// records returns the current record of each witness in a machine's share.
func (s *site) records(m int) map[string]record {
	current := make(map[string]record)
	var texts [][]byte
	if s.bucket != nil {
		texts = s.bucket.Contents()
	}
	paths, _ := filepath.Glob(filepath.Join(s.share(m), "kvorum/kvorum-witness-*/*/record"))
	for _, path := range paths {
		text, _ := os.ReadFile(path) // old versions disappear
		texts = append(texts, text)
	}
	for _, text := range texts {
		var r record // the product's tests of the share leave other contents
		if json.Unmarshal(text, &r) == nil && r.Sequence > current[r.Witness].Sequence {
			current[r.Witness] = r
		}
	}
	return current
}

// inFiles reports whether any file of a disk contains a write. It searches for several parts of the
// write's token, because compression can replace a few bytes by a reference to earlier ones.
func (s *site) inFiles(d *Disk, w WriteID) (found bool) {
	check(filepath.WalkDir(s.paths[d], func(path string, entry fs.DirEntry, err error) error {
		if err != nil || found || !entry.Type().IsRegular() {
			return err
		}
		file, err := os.Open(path)
		if err != nil {
			return err
		}
		defer file.Close()
		buffer := make([]byte, 256<<10)
		for offset, n := 0, len(buffer); n == len(buffer) && !found; offset += n - len(token(w)) {
			if n, err = file.ReadAt(buffer, int64(offset)); err != nil && !errors.Is(err, io.EOF) {
				return err
			}
			for part := range slices.Chunk([]byte(token(w)), 10) {
				found = found || bytes.Contains(buffer[:n], part)
			}
		}
		return nil
	}))
	return found
}
