package store

import (
	"errors"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
)

// lowerLayerFS cannot rename directories, like overlayfs. It fails after a number of renames.
type lowerLayerFS struct {
	vfs.FS
	renames int
}

func (f *lowerLayerFS) Rename(from, to string) error {
	if info, err := f.Stat(from); err == nil && info.IsDir() {
		return syscall.EXDEV
	}
	if f.renames == 0 {
		return syscall.EIO
	}
	f.renames--
	return f.FS.Rename(from, to)
}

func TestCorruptDatabaseIsKeptOnOverlayFS(t *testing.T) {
	want := []string{"1.sst", corruptMarker, "MANIFEST"}
	fs := &lowerLayerFS{FS: vfs.NewMem()}
	err := disk.MakeDir(fs, "state/db-1")
	for _, name := range want {
		err = errors.Join(err, disk.Replace(fs.FS, "state/db-1/"+name, strings.NewReader(name)))
	}
	if err != nil {
		t.Fatal(err)
	}
	for range want { // all calls but the last are interrupted
		fs.renames = 1
		err = Options{FS: fs, Dir: "state"}.discard("db-1")
	}
	kept, _ := fs.List("state/" + keptPrefix + "db-1")
	slices.Sort(kept)
	if databases, _ := fs.List("state"); err != nil || len(databases) != 1 ||
		!slices.Equal(kept, want) {
		t.Errorf("got %v and these files:\n%s", err, fs.FS)
	}
}
