package faults

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// TestRootHint checks the hint for unprivileged users, because mount's own error is misleading.
func TestRootHint(t *testing.T) {
	if got := withRootHint(1000, errStuck).Error(); got != "root privileges are required: busy" {
		t.Errorf("error for a user: %q", got)
	}
	if got := withRootHint(0, errStuck); got != errStuck {
		t.Errorf("error for root: %q", got)
	}
}

// TestFailedRemount checks that a disk can still be closed after a failed remount.
func TestFailedRemount(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "m1")
	s, err := newStorage(dir, false)
	if err != nil {
		t.Skipf("SKIPPED: the disk: %v", err)
	}
	d := s.(*drive)
	if err := d.disk.Close(); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(dir); err != nil {
		t.Fatal(err)
	}
	if err := d.mount(); err == nil {
		t.Error("mount succeeded without a mount point")
	}
	d.Break("full-disk")
	if err := d.Close(); err != nil {
		t.Error(err)
	}
}

// TestMountsAreFoundBelowAnyDirectory covers a temporary directory with a space in its name that is
// reached through a symlink.
func TestMountsAreFoundBelowAnyDirectory(t *testing.T) {
	top := t.TempDir()
	dir, link := filepath.Join(top, "my files"), filepath.Join(top, "link")
	at := filepath.Join(dir, "mounted")
	if err := errors.Join(os.MkdirAll(at, 0o700), os.Symlink(dir, link)); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount(t.TempDir(), at, "", unix.MS_BIND, ""); err != nil {
		t.Skipf("SKIPPED: %v", err)
	}
	if err := unmountBelow(link); err != nil {
		t.Error(err)
	}
	if err := unix.Unmount(at, unix.MNT_DETACH); err == nil {
		t.Error("the directory was still mounted")
	}
}

// TestRemoveMissingFreezer checks that a cgroup that was never created causes no error if cgroups
// are read-only, as in a container.
func TestRemoveMissingFreezer(t *testing.T) {
	lab, cgroups := t.TempDir(), t.TempDir()
	if err := unix.Mount("none", cgroups, "tmpfs", unix.MS_RDONLY, ""); err != nil {
		t.Skipf("SKIPPED: %v", err)
	}
	path := filepath.Join(cgroups, filepath.Base(lab))
	if err := errors.Join(os.WriteFile(filepath.Join(lab, freezerFile), []byte(path), 0o600),
		removeFreezer(lab), unix.Unmount(cgroups, unix.MNT_DETACH)); err != nil {
		t.Error(err)
	}
}
