package pebbledb

import (
	"bytes"
	"context"
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
)

const (
	// BlockBytes is the least that a read of one value costs: the store's size of an SSTable block.
	BlockBytes = 8 << 10
	// minTableReadBytes is the least amount of blocks that justifies opening an SSTable.
	minTableReadBytes = 16 * BlockBytes
	// blockBuffers holds two levels of an index, and a block before and after its decompression.
	blockBuffers = 4
)

// tableFiles has what a TableList needs of a database.
type tableFiles struct {
	db      any // a *pebble.DB
	options any // its *pebble.Options, with the defaults set
	dir     string
	// cacheBytes is the size of the block cache, or 0 if it is unknown.
	cacheBytes atomic.Int64
	// hasUnflushedDeletions disables Scan until the database is opened again. FlushDeletions sets
	// it if the flush does not fit on the disk.
	hasUnflushedDeletions atomic.Bool
}

// SetCacheBytes reports the current size of the block cache, which enables ListTables.
func (d DB) SetCacheBytes(sizeBytes int64) { d.files.cacheBytes.Store(sizeBytes) }

// TableList reads from the SSTables of a database without the block cache. It is safe for
// concurrent use, and holds no resources.
//
// Without cgo, Pebble allocates each block that enters its cache on the Go heap. A read that
// exceeds the cache spends half of its time on that, and evicts the blocks of other reads. A
// TableList reuses a few buffers instead, as Pebble's compactions do.
//
// It sees neither memtables, snapshots nor deleted ranges. It therefore suits only keys that are
// known to exist, and whose value never changes.
type TableList struct {
	files  *tableFiles
	tables []listedTable // newest first
}

type listedTable struct {
	name        string
	first, last []byte
	sizeBytes   int64
}

// ListTables returns the SSTables within bounds, for a read whose blocks take about readBytes. It
// returns nil if those would leave at least half of the block cache to other reads.
func (r Reader) ListTables(b Bounds, readBytes int64) *TableList {
	if r.files == nil {
		return nil
	}
	cacheBytes := r.files.cacheBytes.Load()
	if cacheBytes == 0 || readBytes <= cacheBytes/2 {
		return nil
	}
	levels, err := r.files.db.(*pebble.DB).SSTables(pebble.WithKeyRangeFilter(b.Lower, b.Upper))
	if err != nil {
		return nil // an iterator does not need the list, and reports its own errors
	}
	l := &TableList{files: r.files}
	for _, level := range levels {
		for _, t := range slices.Backward(level) { // L0 starts with its oldest table
			if t.Virtual { // the store creates none; its file would have deleted keys
				return nil
			}
			l.tables = append(l.tables, listedTable{
				name: t.BackingSSTNum.String() + ".sst", first: t.Smallest.UserKey,
				last: t.Largest.UserKey, sizeBytes: int64(t.Size),
			})
		}
	}
	return l
}

// Outcome is the state of a key in TableList.Read.
type Outcome uint8

const (
	// NotFound is a key that no table has had so far.
	NotFound Outcome = iota
	// Declined is a key whose table was not read, or has no value for it.
	Declined
	// Visited is a key whose value was passed to visit.
	Visited
)

// Read passes the values of some of the keys, which must ascend, to visit. A value is valid only
// during that call. valueBytes is their typical size. Read stops at the first error of visit, and
// has no errors of its own.
//
// The caller must read the keys that were not Visited from the database. They may be in a memtable,
// in a table that has few of them, or in one that a compaction has replaced. Their table may also
// be corrupt, which Pebble then finds and reports.
func (l *TableList) Read(
	keys [][]byte, valueBytes int, visit func(i int, value []byte) error,
) ([]Outcome, error) {
	outcomes := make([]Outcome, len(keys))
	var buffers block.BufferPool
	buffers.Init(blockBuffers)
	defer buffers.Release()
	for _, t := range l.tables {
		from, _ := slices.BinarySearchFunc(keys, t.first, bytes.Compare)
		var wanted []int
		for i := from; i < len(keys) && bytes.Compare(keys[i], t.last) <= 0; i++ {
			if outcomes[i] == NotFound {
				outcomes[i] = Declined // an older table must not be read instead of this one
				wanted = append(wanted, i)
			}
		}
		if int64(len(wanted))*int64(max(valueBytes, BlockBytes)) < minTableReadBytes {
			continue
		}
		if err := readTable(l.files, t, &buffers, keys, wanted, outcomes, visit); err != nil {
			return nil, err
		}
	}
	return outcomes, nil
}

// readTable implements Read for the wanted keys of one table. They stay Declined if it fails.
func readTable(
	files *tableFiles, t listedTable, buffers *block.BufferPool, keys [][]byte, wanted []int,
	outcomes []Outcome, visit func(i int, value []byte) error,
) error {
	table, err := openTable(files, t, false)
	if err != nil {
		return nil
	}
	defer table.Close()
	it, err := table.NewPointIter(context.Background(), sstable.IterOptions{
		Env:            sstable.ReadEnv{Block: block.ReadEnv{BufferPool: buffers}},
		ReaderProvider: sstable.MakeTrivialReaderProvider(table),
	})
	if err != nil {
		return nil
	}
	defer it.Close()
	for _, i := range wanted {
		// Bounds that only advance let a seek keep the blocks that are already loaded.
		var upper []byte
		if i+1 < len(keys) {
			upper = keys[i+1]
		}
		it.SetBounds(keys[i], upper)
		kv := it.SeekGE(keys[i], 0)
		switch {
		case it.Error() != nil:
			return nil
		case kv == nil || !bytes.Equal(kv.K.UserKey, keys[i]):
			outcomes[i] = NotFound
		case hasValue(kv.Kind()):
			value, _, err := kv.Value(nil)
			if err != nil {
				return nil
			}
			outcomes[i] = Visited
			if err := visit(i, value); err != nil {
				return err
			}
		}
	}
	return nil
}

func hasValue(kind pebble.InternalKeyKind) bool {
	return kind == pebble.InternalKeyKindSet || kind == pebble.InternalKeyKindSetWithDelete
}

func openTable(files *tableFiles, t listedTable, readAhead bool) (*sstable.Reader, error) {
	options := files.options.(*pebble.Options)
	var file sstable.ReadableFile
	file, err := options.FS.Open(options.FS.PathJoin(files.dir, t.name))
	if err != nil {
		return nil, err
	}
	if readAhead {
		file = &readAheadFile{ReadableFile: file, sizeBytes: t.sizeBytes}
	}
	readable, err := sstable.NewSimpleReadable(file)
	if err != nil {
		_ = file.Close() // it was only read
		return nil, err
	}
	table, err := sstable.NewReader(context.Background(), readable, options.MakeReaderOptions())
	if err != nil {
		_ = readable.Close()
	}
	return table, err
}
