package disk

import (
	"io"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/diskerr"
)

// Readable returns the content of a file, with zeros in place of the pages that the disk fails to
// read. It suits only content with checksums.
func Readable(f vfs.File) (*io.SectionReader, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	return io.NewSectionReader(zeroFiller{f}, 0, info.Size()), nil
}

type zeroFiller struct{ file io.ReaderAt }

// ReadAt implements io.ReaderAt.
func (z zeroFiller) ReadAt(b []byte, offset int64) (int, error) {
	if n, err := z.file.ReadAt(b, offset); !diskerr.IsLost(err) {
		return n, err
	}
	done := 0
	for page := range slices.Chunk(b, align) {
		if n, err := z.file.ReadAt(page, offset+int64(done)); diskerr.IsLost(err) {
			clear(page)
		} else if n < len(page) {
			return done + n, err
		}
		done += len(page)
	}
	return done, nil
}
