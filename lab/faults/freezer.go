package faults

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// freezer suspends processes as "docker pause" does: without a signal, so that neither they nor
// their parent can detect it. It is a permanently frozen cgroup v2 below this process's cgroup. A
// process that is moved into it is suspended, and can still be killed.
type freezer struct{ dir string }

// freezerFile, in a lab's directory, contains the path of the lab's cgroup.
const freezerFile = "freezer"

// newFreezer creates the freezer for the lab in the given directory.
func newFreezer(lab string) (*freezer, error) {
	mounts, _ := os.ReadFile("/proc/self/mounts") // neither file exists on other systems
	groups, _ := os.ReadFile("/proc/self/cgroup")
	own := ownCgroup(string(mounts), string(groups))
	if own == "" {
		return nil, errors.New("requires Linux with cgroup v2")
	}
	f := &freezer{dir: filepath.Join(own, filepath.Base(lab))}
	if err := os.WriteFile(filepath.Join(lab, freezerFile), []byte(f.dir), 0o600); err != nil {
		return nil, err
	}
	if err := os.Mkdir(f.dir, 0o700); err != nil {
		return nil, fmt.Errorf("root privileges or a delegated cgroup are required: %w", err)
	}
	if err := writeCgroupFile(f.dir, "cgroup.freeze", 1); err != nil {
		return nil, errors.Join(fmt.Errorf("requires Linux 5.2 or later: %w", err), f.close())
	}
	return f, nil
}

// ownCgroup returns the directory of this process's cgroup, given the contents of /proc/self/mounts
// and /proc/self/cgroup. It returns "" if there is none.
func ownCgroup(mounts, groups string) string {
	_, path, found := strings.Cut("\n"+groups, "\n0::")
	path, _, _ = strings.Cut(path, "\n")
	for line := range strings.Lines(mounts) {
		if fields := strings.Fields(line); found && len(fields) > 2 && fields[2] == "cgroup2" {
			return filepath.Join(fields[1], path)
		}
	}
	return ""
}

func (f *freezer) freeze(pid int) error {
	if pid == 0 { // 0 would freeze this process
		return errors.New("the member is not running")
	}
	return writeCgroupFile(f.dir, "cgroup.procs", pid)
}

// thaw resumes a process. It does nothing if the process has exited.
func (f *freezer) thaw(pid int) error {
	if pid == 0 {
		return nil
	}
	return writeCgroupFile(filepath.Dir(f.dir), "cgroup.procs", pid)
}

// close removes the cgroup. All of its processes must have exited or been thawed.
func (f *freezer) close() error { return os.Remove(f.dir) }

// removeFreezer removes the cgroup left behind by the lab in the given directory, if any.
func removeFreezer(lab string) error {
	path, err := os.ReadFile(filepath.Join(lab, freezerFile))
	if err == nil && filepath.Base(string(path)) == filepath.Base(lab) {
		// On a read-only mount, Remove fails even for a path that does not exist.
		if _, err = os.Lstat(string(path)); err == nil {
			err = os.Remove(string(path))
		}
	}
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

// writeCgroupFile writes a number to one of a cgroup's files.
func writeCgroupFile(dir, file string, n int) error {
	return os.WriteFile(filepath.Join(dir, file), []byte(strconv.Itoa(n)), 0)
}
