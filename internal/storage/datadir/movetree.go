package datadir

import (
	"errors"
	"slices"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
)

// movingSuffix is appended to the destination of a directory that is moved file by file.
const movingSuffix = ".moving"

// MoveTree is like Move, but also moves a directory that cannot be renamed. overlayfs rejects that
// with EXDEV for a directory of a lower layer, although it renames the files inside. The result
// then appears when it is complete, and another call completes an interrupted one.
//
// The error still wraps EXDEV if to is on another file system.
func MoveTree(fs vfs.FS, from, to string) error {
	info, err := fs.Stat(from)
	if err != nil || !info.IsDir() || isLink(fs, from) {
		return Move(fs, from, to)
	}
	staging := to + movingSuffix
	names, listErr := fs.List(from)
	begun, stagingErr := exists(fs, staging)
	arrived, destinationErr := exists(fs, to)
	if err := errors.Join(listErr, stagingErr, destinationErr); err != nil {
		return err
	}
	if !begun && arrived && len(names) == 0 { // only the last step was missing
		return flat(fs, from).removeDurably(from)
	}
	if !begun {
		if err := Move(fs, from, to); !errors.Is(err, syscall.EXDEV) {
			return err
		}
	}
	if err := disk.MakeDir(fs, staging); err != nil {
		return err
	}
	slices.Sort(names)
	for _, name := range names {
		if err := MoveTree(fs, fs.PathJoin(from, name), fs.PathJoin(staging, name)); err != nil {
			_ = fs.Remove(staging) // succeeds only if it is empty, as on another file system
			return err
		}
	}
	if err := Move(fs, staging, to); err != nil {
		return err
	}
	return flat(fs, from).removeDurably(from)
}
