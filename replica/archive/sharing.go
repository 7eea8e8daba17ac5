package archive

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// sharing gives new files and directories the access rights of the archive directory, so that
// members with different user IDs can share it. Only users who may write to that directory
// get access: under a directory with mode 0755, files stay private. Users outside of its group get
// access only to encrypted objects. The zero value shares nothing.
type sharing struct {
	// mode holds the directory's group and other permissions and its setgid bit.
	mode fs.FileMode
	// uid and gid own the archive directory; hasOwner is false on systems without them.
	uid, gid int
	hasOwner bool
}

func sharingOf(dir string) (s sharing) {
	info, err := os.Stat(dir)
	if err != nil || info.Mode()&fs.ModeSticky != 0 { // such as /tmp
		return s
	}
	if s.uid, s.gid, s.hasOwner = ownerOf(info); !s.hasOwner {
		return s
	}
	switch {
	case info.Mode()&0o002 != 0:
		s.mode = 0o077 | info.Mode()&fs.ModeSetgid
	case info.Mode()&0o020 != 0:
		s.mode = 0o070 | info.Mode()&fs.ModeSetgid
	}
	if s.mode != 0 && hasOnlyPrivateRuns(dir) {
		s.mode = 0
	}
	return s
}

// hasOnlyPrivateRuns reports whether dir holds an archive that only its owner can read, such as one
// of release 8451e20. No other user can be part of its cluster, so it stays private.
func hasOnlyPrivateRuns(dir string) (found bool) {
	entries, _ := os.ReadDir(dir) // the caller's write reports an unusable directory
	for _, e := range entries {
		if !e.IsDir() || !isArchiveDir(e.Name()) {
			continue
		}
		if info, err := e.Info(); err == nil {
			if found = info.Mode()&0o077 == 0; !found {
				break
			}
		}
	}
	return found
}

// forObject returns the sharing of an object, and of the directories that are created for it.
func (s sharing) forObject(data []byte) sharing {
	if !isSealed(data) {
		s.mode &^= 0o007
	}
	return s
}

// isSealed reports whether an object is encrypted.
func isSealed(data []byte) bool { return bytes.HasPrefix(data, []byte(agePrefix)) }

// closeRuns takes access to the runs in dir away from users outside of their group. Releases up to
// 0.7.0 granted it without encryption. A run of another user stays as it is, until that user's
// member begins a run.
func closeRuns(dir string) {
	entries, _ := os.ReadDir(dir) // the caller's write reports an unusable directory
	for _, e := range entries {
		if !e.IsDir() || !isArchiveDir(e.Name()) {
			continue
		}
		run, err := os.OpenFile(filepath.Join(dir, e.Name()), openDirFlags, 0)
		if err != nil {
			continue
		}
		info, err := run.Stat()
		if err == nil && info.Mode()&0o007 != 0 {
			_ = run.Chmod(info.Mode() &^ 0o007)
		}
		_ = run.Close()
	}
}

func (s sharing) world() bool { return s.mode&0o007 != 0 }

// apply sets the owner and mode of a new, open file or directory. Errors are ignored: some
// network file systems have neither, and the entry then remains usable by its creator.
func (s sharing) apply(f *os.File, isDir bool) {
	uid := -1
	if s.hasOwner && s.uid != 0 && os.Geteuid() == 0 {
		uid = s.uid // a command run as root must not lock the members out
	}
	if uid < 0 && s.mode == 0 {
		return
	}
	if f.Chown(uid, s.gid) != nil && !s.world() {
		return // the permissions would go to the wrong group
	}
	if isDir {
		_ = f.Chmod(0o700 | s.mode)
	} else {
		_ = f.Chmod(0o600 | s.mode&0o066)
	}
}

// explainPermission adds the remedy to a permission error in the archive directory dir.
func explainPermission(err error, dir string) error {
	if !errors.Is(err, fs.ErrPermission) {
		return err
	}
	return fmt.Errorf("%w: give this user access with chown -R, or, if members run with different "+
		"user IDs, put them in one group and run: chgrp -R GROUP %s && chmod -R g+rwX %[2]s", err,
		dir)
}
