package store

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/bits"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

const (
	tableSuffix = ".sst"
	// checksumBytes is the size of a CRC-32C.
	checksumBytes = 4
)

func isTableFile(name string) bool { return strings.HasSuffix(name, tableSuffix) }

// sstableInfo describes an SSTable of a database.
type sstableInfo struct {
	path   string
	keys   mvcc.Gap      // the range of its keys
	newest pebble.SeqNum // the highest sequence number of its writes
}

// tablesOf returns the tables of the named database. It reads no file, and fails only if a table
// was already missing when a salvage opened db.
func tablesOf(o Options, db pebbledb.DB, name string) (all []sstableInfo, err error) {
	levels, err := pebbledb.Unwrap(db).SSTables()
	for _, t := range slices.Concat(levels...) {
		all = append(all, tableOf(o, name, t.TableInfo))
	}
	return all, err
}

func tableOf(o Options, name string, t pebble.TableInfo) sstableInfo {
	return sstableInfo{
		path:   o.FS.PathJoin(o.join(name), t.FileNum.String()+tableSuffix),
		keys:   mvcc.Gap{First: t.Smallest.UserKey, Last: t.Largest.UserKey},
		newest: t.LargestSeqNum,
	}
}

// verifyTables returns the first error of verifyTable.
func verifyTables(r *disk.UncachedReader, sstables []sstableInfo) error {
	for _, t := range sstables {
		if err := verifyTable(r, t.path); err != nil {
			return err
		}
	}
	return nil
}

// verifyTable verifies every block of an SSTable. Pebble's ValidateBlockChecksums omits value
// blocks, and decompresses all others.
func verifyTable(r *disk.UncachedReader, path string) error {
	r.Reset(path)
	info, err := disk.Rereading(r.FS).Stat(path)
	if err != nil && !diskerr.IsLost(err) {
		return err // nothing is known about the file
	}
	if err == nil {
		err = verifyBlocks(tableContent{r, info})
	}
	if err == nil {
		return nil
	}
	// A canceled scrub or a lack of resources also fails a read, and must not start a repair.
	if interruption := r.Interrupted(); interruption != nil {
		return interruption
	}
	return corruptFile(path, err)
}

func verifyBlocks(content tableContent) error {
	reader, layout, err := content.open()
	if err != nil {
		return err
	}
	defer reader.Close()
	var handles []block.Handle
	for _, data := range layout.Data {
		handles = append(handles, data.Handle)
	}
	// open has read the footer, the indexes and the properties.
	handles = append(handles, layout.RangeDel)
	handles = append(handles, layout.ValueBlock...)
	var b []byte
	for _, h := range handles {
		if h.Length == 0 {
			continue // the table has no such block
		}
		size := int(h.Length) + block.TrailerLen
		b = slices.Grow(b[:0], size)[:size]
		if _, err := content.ReadAt(b, int64(h.Offset)); err != nil {
			return fmt.Errorf("block at offset %d: %w", h.Offset, err)
		}
		// The trailer ends in the checksum of everything before it.
		end := size - checksumBytes
		if pebbleChecksum(b[:end]) != binary.LittleEndian.Uint32(b[end:]) {
			return fmt.Errorf("block at offset %d: checksum mismatch", h.Offset)
		}
	}
	return nil
}

// pebbleChecksum is LevelDB's masked CRC-32C.
func pebbleChecksum(b []byte) uint32 {
	const (
		rotation = 17
		delta    = 0xa282ead8
	)
	return bits.RotateLeft32(crc32.Checksum(b, castagnoli), rotation) + delta
}

// tableContent implements sstable.ReadableFile.
type tableContent struct {
	io.ReaderAt
	info vfs.FileInfo
}

func (c tableContent) Stat() (vfs.FileInfo, error) { return c.info, nil }
func (tableContent) Close() error                  { return nil }

// open returns a reader without a cache, and the locations of the blocks.
func (c tableContent) open() (*sstable.Reader, *sstable.Layout, error) {
	readable, err := sstable.NewSimpleReadable(c)
	if err != nil {
		return nil, nil, err
	}
	var defaults pebble.Options
	defaults.EnsureDefaults()
	reader, err := sstable.NewReader(context.Background(), readable, defaults.MakeReaderOptions())
	if err != nil {
		return nil, nil, err
	}
	layout, err := reader.Layout()
	if err != nil {
		return nil, nil, errors.Join(err, reader.Close())
	}
	return reader, layout, nil
}

// unlistedTables returns the paths of the table files that are not part of the named database.
func (o Options) unlistedTables(db pebbledb.DB, name string) (paths []string, err error) {
	// A table that is replaced between these two calls must appear in the result.
	files, listErr := o.FS.List(o.join(name))
	sstables, tablesErr := tablesOf(o, db, name)
	live := make(map[string]bool, len(sstables))
	for _, t := range sstables {
		live[t.path] = true
	}
	for _, file := range slices.Sorted(slices.Values(files)) {
		path := o.FS.PathJoin(o.join(name), file)
		if isTableFile(file) && !live[path] {
			paths = append(paths, path)
		}
	}
	return paths, errors.Join(listErr, tablesErr)
}

// findTable returns the table at path, and whether it is part of the named database.
func findTable(o Options, db pebbledb.DB, name, path string) (_ sstableInfo, live bool) {
	sstables, _ := tablesOf(o, db, name) // fails only in a salvage
	i := slices.IndexFunc(sstables, func(t sstableInfo) bool { return t.path == path })
	if i < 0 {
		return sstableInfo{}, false
	}
	return sstables[i], true
}
