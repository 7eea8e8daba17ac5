package audit

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
)

func TestRotationKeepsTheDestination(t *testing.T) {
	for name, c := range map[string]struct {
		// lead returns a path that leads to target.
		lead func(t *testing.T, path, target string) string
		want string
	}{
		"link": {func(t *testing.T, path, target string) string {
			if err := os.Symlink(target, path); err != nil {
				t.Fatal(err)
			}
			return path
		}, "five\n"},
		"descriptor": {func(t *testing.T, _, target string) string {
			f, err := os.Open(target)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { f.Close() })
			return fmt.Sprint("/proc/self/fd/", f.Fd())
		}, "one\ntwo\nsix\nten\nfive\n"},
		"mounted file": {func(t *testing.T, path, target string) string {
			runtime.LockOSThread() // the thread and its mounts end with the test
			if syscall.Unshare(syscall.CLONE_NEWNS) != nil ||
				syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, "") != nil ||
				os.WriteFile(path, nil, 0o600) != nil ||
				syscall.Mount(target, path, "", syscall.MS_BIND, "") != nil {
				t.Skip("requires the permission to mount")
			}
			t.Cleanup(func() { _ = syscall.Unmount(path, syscall.MNT_DETACH) })
			return path
		}, "five\n"},
	} {
		t.Run(name, func(t *testing.T) {
			target := filepath.Join(t.TempDir(), "target")
			if err := os.WriteFile(target, nil, 0o600); err != nil {
				t.Fatal(err)
			}
			path := c.lead(t, filepath.Join(t.TempDir(), "log"), target)
			f := &file{path: path, maxBytes: 8, maxFiles: 2, logger: discard}
			defer f.close()
			_, err := f.write([]byte("one\ntwo\nsix\nten\nfive\n"))
			if got, _ := os.ReadFile(target); err != nil || string(got) != c.want {
				t.Errorf("got %q, %v; want %q", got, err, c.want)
			}
			if name == "descriptor" {
				return
			}
			base, _ := filepath.EvalSymlinks(path)
			if got, err := os.ReadFile(base + ".1"); string(got) != "six\nten\n" {
				t.Errorf("the rotated file has %q, %v", got, err)
			}
		})
	}
}
