package store

import (
	"errors"
	"io/fs"
	"slices"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
)

// A corrupt database is kept. Before it is replaced, it gets a corruptMarker with the error. When
// it is no longer in use, keptPrefix is added to its name. The exception is a database whose read
// error has passed: Recheck replaces it with a copy of itself, and it is then deleted.
const (
	corruptMarker = "CORRUPT"
	keptPrefix    = "corrupt-"
)

// markIfCorrupt writes the corruptMarker of g, which is about to be replaced, if g must be kept.
func (d *database) markIfCorrupt(g *generation) error {
	cause := g.damage.load().Err
	if cause == nil || g.damage.transient.Load() {
		return nil
	}
	path := d.opts.FS.PathJoin(d.opts.join(g.name), corruptMarker)
	err := disk.Replace(d.opts.FS, path, strings.NewReader(cause.Error()+"\n"))
	if errors.Is(err, fs.ErrNotExist) { // there is nothing to keep
		return nil
	}
	return err
}

// discard deletes a database that is not in use, or renames it if it is corrupt.
func (o Options) discard(name string) error {
	corrupt, err := disk.Exists(o.FS, o.FS.PathJoin(o.join(name), corruptMarker))
	switch {
	case err != nil:
		return err
	case corrupt:
		return keepCorrupt(o.FS, o.join(name), o.join(keptPrefix+name))
	}
	return o.FS.RemoveAll(o.join(name))
}

// keepCorrupt renames the directory of a corrupt database. overlayfs rejects that with EXDEV for a
// directory of a lower layer, whose files are then moved one at a time.
func keepCorrupt(files vfs.FS, from, to string) error {
	err := disk.Rename(files, from, to)
	if errors.Is(err, syscall.EXDEV) {
		return moveCorruptFiles(files, from, to)
	}
	return err
}

// moveCorruptFiles moves the files of a corrupt database to another directory, and removes from.
func moveCorruptFiles(files vfs.FS, from, to string) error {
	names, err := files.List(from)
	if err != nil {
		return err
	}
	if err := disk.MakeDir(files, to); err != nil {
		return err
	}
	// The marker moves last, because discard deletes a directory without it.
	names = slices.DeleteFunc(names, func(name string) bool { return name == corruptMarker })
	for _, name := range append(names, corruptMarker) {
		source := files.PathJoin(from, name)
		if err := disk.Rename(files, source, files.PathJoin(to, name)); err != nil {
			return err
		}
	}
	return files.Remove(from)
}

// KeptDatabases returns the paths of the corrupt databases that have been replaced.
func (d *database) KeptDatabases() (paths []string, err error) {
	names, err := d.opts.FS.List(d.opts.Dir)
	if err != nil {
		return nil, err
	}
	slices.Sort(names)
	for _, name := range names {
		if strings.HasPrefix(name, keptPrefix) {
			paths = append(paths, d.opts.join(name))
		}
	}
	return paths, nil
}
