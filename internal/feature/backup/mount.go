package backup

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/replica/archive"
)

// CheckMount returns an error if the member whose files are in home has last seen the archive on a
// volume that is not mounted now. It needs no running member, because logical clusters write to the
// same volume, and can start before their root.
func CheckMount(fs vfs.FS, home string, store archive.Store) error {
	l := readAnyLocation(fs, home)
	if l.Location != store.String() || !l.isUnmounted() {
		return nil
	}
	return fmt.Errorf("the archive's volume is not mounted at %s: mount it or, if it is lost, "+
		"create the directory and run \"kvorum archive accept %s\"", l.Mount,
		textutil.ShellWord(l.Location))
}

// isUnmounted reports whether the archive was on a volume that is not mounted now.
func (l location) isUnmounted() bool {
	now, err := diskerr.Reread(func() (string, error) { return mountOf(l.Mount) })
	return err != nil || now != l.Mount
}

// mountOf returns the mount point of the file system that contains a directory. It returns "" for
// the root file system, which cannot be missing, and for a URL.
func mountOf(dir string) (string, error) {
	if !filepath.IsAbs(dir) {
		return "", nil
	}
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return "", err
	}
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if same, err := sameDevice(dir, filepath.Dir(dir)); err != nil || !same {
			return dir, err
		}
	}
	return "", nil
}

// currentMount returns the value for location.Mount, given the previous one. It follows an archive
// that was moved, but not the fragments of an upload that an unmount interrupted.
func currentMount(ctx context.Context, store archive.Store, before string) string {
	now, err := mountOf(store.String())
	if err != nil {
		return before
	}
	if before != "" && now != before {
		if oldest, err := archive.Oldest(ctx, store); err != nil || oldest.Index == 0 {
			return before
		}
	}
	return now
}
