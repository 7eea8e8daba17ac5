package harness

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/lab/harness/simos"
)

// mountsVariable identifies the mount namespace that MainWithMounts has left.
const mountsVariable = "INTEROP_PARENT_MOUNTS"

// MainWithMounts is a TestMain that runs the tests in a new mount namespace if it can, so that
// their mounts are private and do not outlive them.
func MainWithMounts(m *testing.M) {
	// Members and commands must not take addresses or credentials from the environment.
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		if (strings.HasPrefix(name, "KVORUM_") || strings.HasPrefix(name, "ETCD")) &&
			!strings.HasSuffix(name, "_BIN") && name != procs.PortsVariable &&
			name != ReleasesVariable {
			_ = os.Unsetenv(name) // the name is valid
		}
	}
	if current := mountNamespace(); current != "" && !CanMount() {
		cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
		cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
		cmd.Env = append(os.Environ(), mountsVariable+"="+current)
		cmd.SysProcAttr = &syscall.SysProcAttr{
			Unshareflags: syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL,
		}
		if cmd.Start() == nil {
			_ = cmd.Wait() // the exit status is passed on
			os.Exit(cmd.ProcessState.ExitCode())
		}
	}
	os.Exit(m.Run())
}

// CanMount reports whether MainWithMounts has created a namespace, which requires root, or whether
// the tests run in the simulation.
func CanMount() bool {
	parent := os.Getenv(mountsVariable)
	return simos.Available || parent != "" && parent != mountNamespace()
}

func mountNamespace() string {
	id, _ := os.Readlink("/proc/self/ns/mnt") // empty without /proc
	return id
}

// MountMemory mounts a file system of a size such as "256m" until the test ends.
func MountMemory(t testing.TB, path, size string) {
	t.Helper()
	mount(t, "disk", path, "tmpfs", 0, "size="+size)
}

// MountReadOnly makes a directory read-only until the test ends.
func MountReadOnly(t testing.TB, path string) {
	t.Helper()
	mount(t, path, path, "", syscall.MS_BIND, "")
	Must(t, syscall.Mount("", path, "", syscall.MS_BIND|syscall.MS_REMOUNT|syscall.MS_RDONLY, ""))
}

func mount(t testing.TB, source, path, kind string, flags uintptr, options string) {
	t.Helper()
	if !CanMount() {
		t.Skip("mounts require root")
	}
	Must(t, syscall.Mount(source, path, kind, flags, options))
	t.Cleanup(func() { Must(t, syscall.Unmount(path, syscall.MNT_DETACH)) })
}

// FillDisk creates a file that leaves freeBytes on a file system of MountMemory, and returns its
// path.
func FillDisk(t testing.TB, dir string, freeBytes int64) string {
	t.Helper()
	file, err := os.CreateTemp(dir, "other-*.log")
	Must(t, err)
	defer file.Close()
	for {
		var stat syscall.Statfs_t
		Must(t, syscall.Statfs(dir, &stat))
		excess := int64(stat.Bavail)*int64(stat.Bsize) - freeBytes
		if excess <= 0 {
			return file.Name()
		}
		// A member may take some of the space first.
		err := syscall.Fallocate(int(file.Fd()), 0, 0, excess)
		if err != syscall.ENOSPC && err != syscall.EINTR {
			Must(t, err)
			return file.Name()
		}
	}
}
