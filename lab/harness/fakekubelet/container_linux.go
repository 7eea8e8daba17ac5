package fakekubelet

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// containerVariable passes a sandbox to the copy of this binary that becomes a container.
const containerVariable = "KUBELET_TEST_CONTAINER"

// sandbox describes a container's environment.
type sandbox struct {
	Host string
	// Root is an empty directory on which the container's file system is mounted.
	Root string
	// Image is the directory to mount there. If it is empty, the file system starts out empty.
	Image        string
	Mounts       []bind
	ReadOnlyRoot bool
	User, Group  int
	FSGroup      int
	Line, Env    []string
}

// bind is a bind mount of a node file or directory into the container.
type bind struct {
	From, To string
	ReadOnly bool
}

// command returns the command that runs the container in the given network namespace.
func (e sandbox) command(network *os.File) (*exec.Cmd, error) {
	text, err := json.Marshal(e)
	if err != nil {
		return nil, err
	}
	cmd := exec.Command("/proc/self/exe")
	cmd.Env = []string{containerVariable + "=" + string(text)}
	cmd.ExtraFiles = []*os.File{network}
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWUTS,
	}
	return cmd, nil
}

// enterContainer enters the sandbox and executes the container's command.
func enterContainer(text string) error {
	runtime.LockOSThread()
	const network = 3 // the first of ExtraFiles
	var e sandbox
	if err := errors.Join(
		json.Unmarshal([]byte(text), &e),
		unix.Setns(network, unix.CLONE_NEWNET), unix.Close(network),
		unix.Sethostname([]byte(e.Host)),
	); err != nil {
		return fmt.Errorf("failed to create container: %w", err)
	}
	if err := e.enterRoot(); err != nil {
		return fmt.Errorf("failed to set up the file system of %s: %w", e.Host, err)
	}
	if err := e.switchUser(); err != nil {
		return fmt.Errorf("failed to switch to user %d and group %d: %w", e.User, e.Group, err)
	}
	program, err := e.lookPath()
	if err == nil {
		err = syscall.Exec(program, e.Line, e.Env)
	}
	return fmt.Errorf("start %q: %w", e.Line[0], err)
}

// lookPath finds the command in the container's PATH.
func (e *sandbox) lookPath() (string, error) {
	for _, variable := range e.Env {
		if path, found := strings.CutPrefix(variable, "PATH="); found {
			if err := os.Setenv("PATH", path); err != nil {
				return "", err
			}
		}
	}
	return exec.LookPath(e.Line[0])
}

// enterRoot changes to a root file system that contains only the image and the mounts.
func (e *sandbox) enterRoot() error {
	if err := unix.Mount("tmpfs", e.Root, "tmpfs", 0, "mode=755"); err != nil {
		return err
	}
	if e.Image != "" {
		if err := (bind{From: e.Image}).do(e.Root); err != nil {
			return err
		}
	}
	for _, m := range e.Mounts {
		if err := m.do(e.Root); err != nil {
			return fmt.Errorf("mount %s at %s: %w", m.From, m.To, err)
		}
	}
	if e.ReadOnlyRoot {
		if err := remountReadOnly(e.Root); err != nil {
			return err
		}
	}
	return errors.Join(unix.Chroot(e.Root), unix.Chdir("/"))
}

func (m bind) do(root string) error {
	at := filepath.Join(root, m.To)
	info, err := os.Stat(m.From)
	if err != nil {
		return err
	}
	if info.IsDir() {
		err = os.MkdirAll(at, 0o755)
	} else {
		err = errors.Join(os.MkdirAll(filepath.Dir(at), 0o755), os.WriteFile(at, nil, 0o644))
	}
	if err != nil {
		return err
	}
	if err := unix.Mount(m.From, at, "", unix.MS_BIND|unix.MS_REC, ""); err != nil || !m.ReadOnly {
		return err
	}
	return remountReadOnly(at)
}

func remountReadOnly(at string) error {
	var now unix.Statfs_t
	if err := unix.Statfs(at, &now); err != nil {
		return err
	}
	// A remount must preserve the existing restrictions.
	keep := uintptr(now.Flags) & (unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC)
	return unix.Mount("", at, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY|keep, "")
}

// switchUser switches to the container's user ID. It does nothing if the user namespace maps only
// one user.
func (e *sandbox) switchUser() error {
	if !manyUsers() {
		return nil
	}
	var groups []int
	if e.FSGroup != 0 {
		groups = append(groups, e.FSGroup)
	}
	return errors.Join(syscall.Setgroups(groups), syscall.Setgid(e.Group), syscall.Setuid(e.User))
}

// manyUsers reports whether the user namespace maps more than one user.
func manyUsers() bool {
	text, _ := os.ReadFile("/proc/self/uid_map") // on error, assume one user
	var inside, outside, count int
	_, err := fmt.Sscan(string(text), &inside, &outside, &count)
	return err == nil && count > 1
}

// applyFSGroup recursively gives a group ownership of a volume, as Kubernetes does for fsGroup.
func applyFSGroup(group int, volume string) error {
	if group == 0 || !manyUsers() {
		return nil
	}
	return filepath.WalkDir(volume, func(p string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil || info.Mode()&fs.ModeSymlink != 0 {
			return err
		}
		mode := info.Mode() | 0o660
		if d.IsDir() {
			mode |= fs.ModeSetgid | 0o110
		}
		return errors.Join(os.Lchown(p, -1, group), os.Chmod(p, mode))
	})
}
