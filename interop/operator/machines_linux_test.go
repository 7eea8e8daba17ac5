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
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/kvorum/kvorum/internal/cli/devcluster/procs"
)

// witnessLocation is the same on every machine, as a mount point is. Each process runs in its
// machine's directory, in which "nas" is a link to the share that the machine has mounted.
const witnessLocation = "/proc/self/cwd/nas/kvorum"

// addressCount is what one site needs: two for each machine, and one on which nothing listens.
const addressCount = 4*maxSize + 1

// site is the processes and directories of one sequence:
//
//	files/a/        a machine; files/a/a is the mount point of its volume
//	files/aside-N/  a disk that is not mounted, or a share
//	a.log           the steps, and the output of all runs on a machine
type site struct {
	Config
	programs  binaries
	dir       string
	machines  []*procs.Member
	unused    string           // an address on which nothing listens
	paths     map[*Disk]string // the current location of each disk
	bucket    *bucket          // nil unless the witness is in one
	mounts    []string
	asideLast int
}

type binaries struct{ kvorum, hostapp, etcdutl string }

func newSite(cfg Config, programs binaries, dir string, addresses []string) *site {
	s := &site{
		Config: cfg, programs: programs, dir: filepath.Join(dir, "files"),
		paths: make(map[*Disk]string), unused: addresses[addressCount-1],
	}
	check(os.MkdirAll(s.dir, 0o700))
	if canMount {
		s.mountMemory(s.dir, "2g") // for speed: no action loses unsynced data
	}
	for m := range 2 * cfg.Size {
		home, name := filepath.Join(s.dir, only(m).String()), only(m%cfg.Size).String()
		log := filepath.Join(dir, only(m).String()+".log")
		check(os.MkdirAll(home, 0o700))
		s.machines = append(s.machines, &procs.Member{
			Name: name, Client: addresses[2*m], Peer: addresses[2*m+1],
			Dir: filepath.Join(home, name), Log: filepath.Join(home, "log"),
			Output: func() (io.WriteCloser, error) {
				return os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
			},
		})
	}
	if cfg.Bucket != "" {
		s.bucket = newBucket(cfg.Bucket)
	}
	for m, member := range s.machines {
		member.Command, member.Env = s.command(m), bucketCredentials
	}
	return s
}

// command returns the command line of a machine, which is the same for every start.
func (s *site) command(m int) (line []string) {
	member := s.machines[m]
	var peers, initial []string
	for _, peer := range s.machines[m-m%s.Size:][:s.Size] {
		peers, initial = append(peers, peer.Peer), append(initial, peer.Name+"=http://"+peer.Peer)
	}
	if s.Host {
		line = []string{
			s.programs.hostapp, "--raft_id=" + member.Name, "--raft_data_dir=" + s.home(m),
			"--address=" + member.Peer, "--http=" + member.Client,
			"--join=" + strings.Join(peers, ","), fmt.Sprint("--bootstrap-expect=", s.Size),
		}
	} else {
		line = []string{
			s.programs.kvorum, "serve", "--name=" + member.Name, "--data-dir=" + s.dataDir(m),
			"--listen-client-urls=http://" + member.Client,
			"--listen-peer-urls=http://" + member.Peer,
			"--initial-cluster=" + strings.Join(initial, ","),
			"--heartbeat-interval=50", "--election-timeout=500",
			fmt.Sprint("--autopilot=", s.Autopilot),
		}
	}
	if s.hasWitness() && s.bucket != nil {
		line = append(line, "--witness="+s.bucket.location())
	} else if s.hasWitness() {
		line = append(line, "--witness="+witnessLocation)
	}
	return line
}

func (s *site) home(m int) string { return filepath.Dir(s.machines[m].Dir) }

func (s *site) dataDir(m int) string { return filepath.Join(s.machines[m].Dir, "data") }

func (s *site) kvorum(ctx context.Context, m int, args ...string) error {
	return s.execute(ctx, m, append([]string{s.programs.kvorum}, args...))
}

// execute runs a command on a machine, and logs its output there.
func (s *site) execute(ctx context.Context, m int, line []string) error {
	ctx, cancel := context.WithTimeout(ctx, *patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, line[0], line[1:]...)
	name := filepath.Base(line[0]) + " " + line[1]
	cmd.Dir, cmd.SysProcAttr = s.home(m), procs.WithParent()
	cmd.Env = append(os.Environ(), bucketCredentials...)
	output, err := cmd.CombinedOutput()
	s.note(m, "%s: %v\n%s", name, err, output)
	if err != nil {
		return fmt.Errorf("%s: %w\n%s", name, err, output)
	}
	return nil
}

func (s *site) note(m int, format string, args ...any) {
	log, err := s.machines[m].Output()
	check(err)
	_, err = fmt.Fprintf(log, "--- "+format+"\n", args...)
	check(errors.Join(err, log.Close()))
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

func (s *site) close() {
	for _, m := range s.machines {
		_ = m.Kill() // it fails only if the process has exited
	}
	if s.bucket != nil {
		s.bucket.server.Close()
	}
	for _, path := range slices.Backward(s.mounts) {
		_ = syscall.Unmount(path, syscall.MNT_DETACH) // at the latest, it ends with this process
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
		texts = s.bucket.contents()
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

// mountMemory mounts a file system of the given size, such as "256m".
func (s *site) mountMemory(path, size string) {
	check(syscall.Mount("disk", path, "tmpfs", 0, "size="+size))
	s.mounts = append(s.mounts, path)
}

func (s *site) mountReadOnly(path string) {
	check(syscall.Mount(path, path, "", syscall.MS_BIND, ""))
	s.mounts = append(s.mounts, path)
	check(syscall.Mount("", path, "", syscall.MS_BIND|syscall.MS_REMOUNT|syscall.MS_RDONLY, ""))
}

// fill leaves 40 MiB on a machine that has a file system of its own.
func (s *site) fill(m int) {
	const freeBytes = 40 << 20
	var stat syscall.Statfs_t
	check(syscall.Statfs(s.home(m), &stat))
	if excess := int64(stat.Bavail)*int64(stat.Bsize) - freeBytes; excess > 0 {
		file, err := os.CreateTemp(s.home(m), "other-*.log")
		check(err)
		check(errors.Join(syscall.Fallocate(int(file.Fd()), 0, 0, excess), file.Close()))
	}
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
