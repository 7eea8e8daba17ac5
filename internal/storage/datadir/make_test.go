package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// renaming wraps the real file system and calls before ahead of each rename.
type renaming struct {
	vfs.FS
	before func(from string)
}

func (r renaming) Unwrap() vfs.FS { return r.FS }

func (r renaming) Rename(from, to string) error {
	r.before(from)
	return r.FS.Rename(from, to)
}

// TestConcurrentMake checks that Make holds the lock during its final rename, so that a concurrent
// restore into the same directory cannot reset the data.
func TestConcurrentMake(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("a directory in which a file is open cannot be renamed")
	}
	path := filepath.Join(t.TempDir(), "d")
	var renames int
	fs := renaming{vfs.Default, func(from string) {
		if from != path+tempSuffix {
			return
		}
		renames++
		if d, err := Open(vfs.Default, from); !errors.Is(err, ErrInUse) {
			t.Errorf("the temporary directory is not locked: %v, %v", d, err)
		}
	}}
	err := Make(fs, path, func(d *Dir) error { return d.Write(Identity{Complete: true}) })
	if err != nil || renames != 1 {
		t.Errorf("the rename was observed %d times, %v", renames, err)
	}
	d, err := Open(vfs.Default, path)
	if err != nil {
		t.Fatal(err)
	}
	if err := d.Close(); err != nil {
		t.Error(err)
	}
}

func TestMakeAcceptsUncleanPaths(t *testing.T) {
	for _, typed := range []string{"new/", "new//", "new/.", "above/./new/"} {
		path := t.TempDir() + "/" + typed
		err := Make(vfs.Default, path, func(d *Dir) error {
			return d.Write(Identity{Complete: true})
		})
		if err == nil {
			_, err = vfs.Default.Stat(path + "/" + identityFile)
		}
		if err != nil {
			t.Errorf("%s: %v", typed, err)
		}
	}
}

func TestMakeDeletesTheSharesOfThePreviousStore(t *testing.T) {
	path := t.TempDir()
	ledger := filepath.Join(path, SharesFile)
	if err := os.WriteFile(ledger, []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	err := Make(vfs.Default, path, func(*Dir) error { return Declined{os.ErrInvalid} })
	if !errors.Is(err, os.ErrInvalid) || absent(vfs.Default, ledger) {
		t.Errorf("a declined restore has deleted the file, or returned %v", err)
	}
	err = Make(vfs.Default, path, func(d *Dir) error { return d.Write(Identity{Complete: true}) })
	if err != nil || !absent(vfs.Default, ledger) {
		t.Errorf("a restore has kept the file, or returned %v", err)
	}
}
