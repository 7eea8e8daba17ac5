package mvcc

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/read"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// This file lists what callers use of the packages record, index and read, which have the details.

// Errors for a request whose revision is not available.
var (
	ErrCompacted = read.ErrCompacted
	ErrFutureRev = read.ErrFutureRev
)

// Errors for corrupt data. ErrLostRecords and ErrCorruptIndex wrap ErrMalformed.
var (
	ErrMalformed    = record.ErrMalformed
	ErrLostRecords  = record.ErrLostRecords
	ErrCorruptIndex = index.ErrCorruptIndex
)

// The requests and results of reads.
type (
	Result         = read.Result
	Scan           = read.Scan
	Event          = read.Event
	Selection      = read.Selection
	ListRequest    = read.ListRequest
	Listing        = read.Listing
	Child          = read.Child
	HistoryRequest = read.HistoryRequest
	KeyChange      = read.KeyChange
	DeletedRequest = read.DeletedRequest
	DeletedPage    = read.DeletedPage
	DeletedKey     = read.DeletedKey
	DeleteCost     = read.DeleteCost
	KeysHash       = read.KeysHash
	HashScope      = read.HashScope
)

// The scopes of HashAt.
const (
	HashHistory  = read.HashHistory
	HashRetained = read.HashRetained
)

// CanScan reports whether State.Scan can serve a range.
func CanScan(req *pb.RangeRequest) bool { return read.CanScan(req) }

// ResponseBytes estimates the memory of a response for a pair of the given size.
func ResponseBytes(sizeBytes int) int64 { return read.ResponseBytes(sizeBytes) }

// DeleteBytes estimates the memory that is needed to delete keys whose lengths total keyBytes.
func DeleteBytes(keys, keyBytes int64) int64 { return read.DeleteBytes(keys, keyBytes) }

// NewestDeleted sorts keys in place, newest first, and returns the first limit of them.
func NewestDeleted(keys []DeletedKey, limit int) []DeletedKey {
	return read.NewestDeleted(keys, limit)
}

// The types for working with the records of a database that is not open as a State.
type (
	Revision      = record.Revision
	Change        = record.Change
	Loader        = record.Loader
	Gap           = record.Gap
	SalvageResult = record.SalvageResult
)

// Create adds the initial state to the batch: no keys and, as in etcd, revision 1.
func Create(b pebbledb.Batch) error { return record.Create(b) }

// NewLoader returns a Loader, which populates a new database from a sequence of changes.
func NewLoader(compacted int64, pruned bool) *Loader { return record.NewLoader(compacted, pruned) }

// CheckMetadata returns an error if Open would reject the metadata in db.
func CheckMetadata(db pebbledb.Reader) error { return record.CheckMetadata(db) }

// Compacted returns the stored compaction revision.
func Compacted(from pebbledb.Reader) (int64, error) { return record.Compacted(from) }

// Newest returns the stored latest revision.
func Newest(from pebbledb.Reader) (int64, error) { return record.Newest(from) }

// Changes calls visit for every stored revision, in order.
func Changes(from pebbledb.Reader, visit func(Change) error) error {
	return record.Changes(from, visit)
}

// Detail selects what EncodeChanges provides of each value.
type Detail = record.Detail

// The values of Detail.
const (
	Values     = record.Values
	ValueSizes = record.ValueSizes
)

// MaxBatchBytes limits the output that each goroutine of EncodeChanges holds, except for its last
// revision.
const MaxBatchBytes = record.MaxBatchBytes

// EncodeChanges calls encode for every stored revision, on up to readers goroutines. It passes the
// output to visit in revision order.
func EncodeChanges(
	from pebbledb.Reader, detail Detail, readers int,
	encode func([]byte, Change) []byte, visit func([]byte) error,
) error {
	return record.EncodeChanges(from, detail, readers, encode, visit)
}

// Salvage reduces a corrupt database to a valid one that has the current revision of each key.
func Salvage(db pebbledb.DB, gaps []Gap, filler []byte) (SalvageResult, error) {
	return record.Salvage(db, gaps, filler)
}

// TableEnd returns the exclusive upper bound for an SSTable that starts at key, or nil.
func TableEnd(key []byte) []byte { return record.TableEnd(key) }

// TableEndAround is like TableEnd, but also ends a table after the compaction revision.
func TableEndAround(key []byte, compacted int64) []byte {
	return record.TableEndAround(key, compacted)
}

// RecordsUpTo returns the range of Pebble keys that holds all revisions up to the given one.
func RecordsUpTo(revision int64) (from, to []byte) { return record.RecordsUpTo(revision) }

// DerivedRecords returns the range of Pebble keys that holds the disk index and the summaries.
func DerivedRecords() (from, to []byte) { return record.DerivedRecords() }

// DiskIndexRecords returns the range of Pebble keys that must not be copied to another database.
func DiskIndexRecords() (from, to []byte) { return record.DiskIndexRecords() }

// IsDiskIndex reports whether a Pebble key is among DiskIndexRecords.
func IsDiskIndex(key []byte) bool { return record.IsDiskIndex(key) }

// IsRecord reports whether a Pebble key is that of a revision.
func IsRecord(key []byte) bool { return record.IsRecord(key) }

// IsLogicalSize reports whether a Pebble key is that of the logical size.
func IsLogicalSize(key []byte) bool { return record.IsLogicalSize(key) }
