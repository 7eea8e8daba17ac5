//go:build unix

package datadir

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestLogDirLocked checks that a copy of a data directory cannot use the --wal-dir of an open
// original. Once the original is closed, the copy works like a directory that has been moved.
func TestLogDirLocked(t *testing.T) {
	fs := vfs.Default
	for name, use := range map[string]func(path string, id Identity) error{
		"Claim": func(path string, id Identity) error {
			d, err := Open(fs, path)
			if err != nil {
				return err
			}
			_, err = d.Claim(id, false)
			return errors.Join(err, d.Close())
		},
		"Keep": func(path string, id Identity) error {
			_, err := Keep(fs, path, id.LogDir, "new")
			return err
		},
		"Forget": func(path string, id Identity) error {
			id.Removed = true
			return errors.Join(flat(fs, path).Write(id), Forget(fs, path, id.Cluster))
		},
	} {
		t.Run(name, func(t *testing.T) {
			id := Identity{Cluster: 1, Member: 2, LogDir: filepath.Join(t.TempDir(), "wal")}
			original, err := Open(fs, t.TempDir())
			if err != nil {
				t.Fatal(err)
			}
			defer original.Close()
			copied := t.TempDir()
			_, err = original.Claim(id, false)
			if err = errors.Join(err, flat(fs, copied).Write(id)); err != nil {
				t.Fatal(err)
			}
			if err := use(copied, id); !errors.Is(err, ErrInUse) {
				t.Errorf("while the original is open: got %v, want %v", err, ErrInUse)
			}
			if err := errors.Join(original.Close(), use(copied, id)); err != nil {
				t.Errorf("after the original is closed: %v", err)
			}
		})
	}
}
