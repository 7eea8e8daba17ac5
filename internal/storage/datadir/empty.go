package datadir

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
)

// unfinishedDir marks a directory that an import has started to fill.
const unfinishedDir = "UNFINISHED-IMPORT"

// Names of the directories that Kvorum creates next to the identity file. They can outlast the
// member, for example when autopilot replaces it, and must not keep a new member from starting.
const (
	// RecoveryCopyPrefix starts the name of the copy that kvorum recover keeps.
	RecoveryCopyPrefix = "before-recovery-"
	// RecoveryScratch and ArchiveScratch are the temporary directories of kvorum recover and of a
	// restore test.
	RecoveryScratch = "recovery.tmp"
	ArchiveScratch  = "archive-try"
	// ClustersDir holds the logical clusters. In both layouts, it is at the top.
	ClustersDir = "clusters"
	// FormerCopyPrefix starts the name of a logical cluster's copy that has been replaced.
	FormerCopyPrefix = "former-"
)

func isAuxiliary(name string) bool {
	name = strings.TrimSuffix(name, tempSuffix)
	return name == fixturesDir || name == RecoveryScratch || name == ArchiveScratch ||
		name == ClustersDir || strings.HasPrefix(name, RecoveryCopyPrefix)
}

// ignoredNames are the files that file systems, network storage and file managers create in
// otherwise empty directories. Names that start with a dot are ignored too.
var ignoredNames = []string{
	"lost+found", "aquota.user", "aquota.group", "system volume information", "$recycle.bin",
	"desktop.ini", "thumbs.db", "@eadir", "#recycle", "#snapshot",
}

func isIgnored(name string) bool {
	return strings.HasPrefix(name, ".") || slices.Contains(ignoredNames, strings.ToLower(name))
}

// emptyDepth is the maximum depth of nested empty directories that still count as empty.
const emptyDepth = 3

// isEmpty reports whether path is a directory that contains only ignored files and empty
// directories, such as a mount point for another disk.
func (d *Dir) isEmpty(path string, depth int) (bool, error) {
	var names []string
	info, err := d.fs.Stat(path)
	if err == nil {
		if !info.IsDir() || depth == 0 {
			return false, nil
		}
		names, err = d.fs.List(path)
	}
	switch {
	case diskerr.IsTemporary(err):
		return false, err
	case err != nil: // a dangling link, or another user's directory
		return false, nil
	}
	for _, name := range slices.DeleteFunc(names, isIgnored) {
		empty, err := d.isEmpty(d.fs.PathJoin(path, name), depth-1)
		if !empty {
			return false, err
		}
	}
	return true, nil
}

// hasFiles reports whether path exists and is not empty.
func (d *Dir) hasFiles(path string) (bool, error) {
	if absent(d.fs, path) {
		return false, nil
	}
	empty, err := d.isEmpty(path, emptyDepth)
	return !empty && err == nil, err
}

// checkEmpty returns ErrForeign unless the directory contains only ignored files, files named in
// known, and files that a first start creates before it claims the directory.
func (d *Dir) checkEmpty(known ...string) error {
	if d.Nested() {
		if err := d.checkNoOrphans(); err != nil {
			return err
		}
	}
	names, err := d.fs.List(d.home)
	if err != nil {
		return fmt.Errorf("data directory %s: %w", d.path, err)
	}
	if slices.ContainsFunc(known, func(k string) bool { return slices.Contains(names, k) }) {
		// The directory's purpose is known, so only an existing Raft log or database matters.
		names = slices.DeleteFunc(names,
			func(n string) bool { return n != logDir && n != stateDir })
	}
	names = slices.DeleteFunc(names, func(n string) bool {
		return n == lockFile || n == identityNew || isAuxiliary(n) || isIgnored(n) ||
			strings.HasPrefix(n, bootstrapFile) || slices.Contains(known, n)
	})
	names = slices.DeleteFunc(names, func(n string) bool {
		empty, failure := d.isEmpty(d.join(n), emptyDepth)
		err = cmp.Or(err, failure)
		return empty
	})
	if err != nil {
		return fmt.Errorf("data directory %s: %w", d.path, err)
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	remedy := "set --data-dir to the directory that contains this member's data, or to an empty " +
		"directory for a new member"
	switch {
	case slices.Contains(names, unfinishedDir):
		return fmt.Errorf("data directory %s: %w yet: a restore or import into it has not "+
			"completed: run it again, or empty the directory to start without that data%s", d.home,
			ErrForeign, HowToEmpty(d.fs, d.path))
	case slices.Contains(names, logDir) || slices.Contains(names, stateDir):
		remedy = "this is a member's data: restore that file and any other missing files"
	}
	return fmt.Errorf("data directory %s: %w: it has no %s file but contains %q: %s",
		d.home, ErrForeign, identityFile, names[0], remedy)
}

// Clear deletes a temporary database, but keeps its directory.
func Clear(fs vfs.FS, path string) error { return flat(fs, path).clear(path) }

// clear durably deletes the contents of a directory, except for ignored files. It keeps the
// directory itself, which may be a mount point.
func (d *Dir) clear(path string) error {
	if exists, err := disk.Exists(d.fs, path); !exists {
		return err
	}
	names, err := d.fs.List(path)
	if err != nil {
		return fmt.Errorf("failed to clear %s: %w", path, err)
	}
	for _, n := range names {
		if isIgnored(n) {
			continue
		}
		if err := d.fs.RemoveAll(d.fs.PathJoin(path, n)); err != nil {
			return fmt.Errorf("failed to clear %s: %w", path, err)
		}
	}
	return disk.SyncDir(d.fs, path)
}
