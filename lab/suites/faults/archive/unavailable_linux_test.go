package archive

import (
	"context"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/kvorum/kvorum/replica/archive"
)

// deadMount is a file system in which every lookup fails.
type deadMount struct{ fs.Inode }

// Lookup implements fs.NodeLookuper.
func (*deadMount) Lookup(context.Context, string, *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	return nil, syscall.ENOTCONN
}

// TestUnavailableDisk checks that opening an archive on a failed mount succeeds for a writer and
// fails for a reader.
func TestUnavailableDisk(t *testing.T) {
	dir := t.TempDir()
	server, err := fs.Mount(dir, new(deadMount), &fs.Options{
		MountOptions: fuse.MountOptions{DirectMount: true},
	})
	if err != nil {
		t.Skipf("SKIPPED: %v", err)
	}
	defer func() {
		if err := server.Unmount(); err != nil {
			t.Error(err)
		}
	}()
	if _, err := archive.OpenDirectory(filepath.Join(dir, "archive"), false); err == nil {
		t.Error("a reader opened the unavailable directory")
	}
	d, err := archive.OpenDirectory(filepath.Join(dir, "archive"), true)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := archive.Load(t.Context(), d); err == nil {
		t.Error("Load succeeded on the unavailable directory")
	}
}
