package disk

import (
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/diskerr"
)

// Rereading returns a file system that repeats failed reads; see diskerr.Reread. It is for code
// that discards what it cannot read. Changes and syncs are not repeated.
func Rereading(fs vfs.FS) vfs.FS {
	if _, wrapped := fs.(*rereadingFS); wrapped {
		return fs
	}
	return &rereadingFS{fs}
}

type rereadingFS struct{ vfs.FS }

func (r *rereadingFS) Unwrap() vfs.FS { return r.FS }

func (r *rereadingFS) Stat(name string) (vfs.FileInfo, error) {
	return diskerr.Reread(func() (vfs.FileInfo, error) { return r.FS.Stat(name) })
}

func (r *rereadingFS) List(dir string) ([]string, error) {
	return diskerr.Reread(func() ([]string, error) { return r.FS.List(dir) })
}

func (r *rereadingFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := diskerr.Reread(func() (vfs.File, error) { return r.FS.Open(name, opts...) })
	if err != nil {
		return nil, err
	}
	return rereadingFile{f}, nil
}

type rereadingFile struct{ vfs.File }

func (f rereadingFile) Stat() (vfs.FileInfo, error) { return diskerr.Reread(f.File.Stat) }

func (f rereadingFile) ReadAt(b []byte, offset int64) (int, error) {
	return diskerr.Reread(func() (int, error) { return f.File.ReadAt(b, offset) })
}

func (f rereadingFile) Read(b []byte) (int, error) {
	return diskerr.Reread(func() (int, error) {
		n, err := f.File.Read(b)
		if n > 0 { // the offset has moved; a lasting error recurs at the next call
			return n, nil
		}
		return 0, err
	})
}
