package read

import (
	"bytes"
	"cmp"
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
)

// Event is one change of one key. It is immutable.
type Event struct {
	Revision record.Revision
	// Deleted is true if the key was deleted. KV then has only Key and ModRevision set.
	Deleted bool
	KV      *mvccpb.KeyValue
	// Attribution is the value passed to Writer.Attribute, or "" if there was none.
	Attribution string
	// Previous is the pair that the change replaced, if Writer.RecordPrevious was called and the
	// value was cached. It is nil otherwise.
	Previous *mvccpb.KeyValue
}

// SizeBytes estimates the memory that the event uses.
func (e Event) SizeBytes() int {
	if e.Previous != nil {
		return e.PairBytes() + len(e.Previous.Key) + len(e.Previous.Value) + eventOverheadBytes
	}
	return e.PairBytes()
}

// PairBytes is like SizeBytes, but excludes Previous.
func (e Event) PairBytes() int {
	return len(e.KV.Key) + len(e.KV.Value) + len(e.Attribution) + eventOverheadBytes
}

// eventOverheadBytes is the memory that an event uses in addition to its key and value.
const eventOverheadBytes = 160

// Events reads the events of the first n changes, where n is just enough to reach maxBytes, which
// must be positive. It omits a change at the compaction revision that its own transaction replaced,
// and returns ErrCompacted for any other change that a compaction has removed. It is safe for
// concurrent use.
func (rd *Reader) Events(
	changes []record.Revision, maxBytes int,
) (events []Event, n int, err error) {
	records, err := record.NewReader(rd.db.Reader)
	if err != nil {
		return nil, 0, err
	}
	defer records.Close()
	size := 0
	for _, rev := range changes {
		if size >= maxBytes {
			break
		}
		n++
		encoded, err := records.Read(rev)
		if errors.Is(err, record.ErrPruned) {
			err = rd.checkMissing(records, rev)
			if err == nil {
				continue
			}
		}
		if err != nil {
			return nil, 0, err
		}
		r, err := record.DecodeCopy(encoded, rev.Main, nil)
		if err != nil {
			return nil, 0, err
		}
		rd.current.Cache.CountMisses(index.MissesOf(len(r.Value)))
		e := Event{
			Revision: rev, Deleted: r.Tombstone, KV: r.KeyValue(rev.Main),
			Attribution: string(r.Attribution),
		}
		if events == nil {
			// Assume that the others have a similar size, with a margin of one eighth.
			expected := maxBytes / e.SizeBytes()
			events = make([]Event, 0, min(len(changes), expected+expected/8+1))
		}
		events = append(events, e)
		size += e.SizeBytes()
	}
	return events, n, nil
}

// checkMissing returns nil if the event of a change without a record can be omitted. Otherwise it
// returns ErrCompacted, record.ErrPruned for corruption, or a read error. It moves records.
func (rd *Reader) checkMissing(records *record.Reader, rev record.Revision) error {
	compacted := rd.compacted()
	switch {
	case rev.Main < compacted:
		return ErrCompacted
	case rev.Main > compacted:
		return record.ErrPruned
	}
	// At its own revision, a compaction drops only the puts that a later change in the same
	// transaction has replaced. The key of the missing record is unknown, and finding it would take
	// a scan of the index, so a later change of any key counts.
	txnEnd := record.AppendKey(nil, record.Revision{Main: rev.Main + 1})
	found := records.SeekGE(record.AppendKey(nil, rev))
	if found && bytes.Compare(records.Key(), txnEnd) < 0 {
		return nil
	}
	return cmp.Or(records.Error(), record.ErrPruned)
}

// Previous returns the pair that a key had at a revision, or nil. It is safe for concurrent use.
func (rd *Reader) Previous(key []byte, revision int64) (*mvccpb.KeyValue, error) {
	rd.current.Ranges.Add(1)
	found, err := rd.searchKey(string(key), &options{single: true, revision: revision})
	if err != nil {
		return nil, err
	}
	found.cache = nil // an event's previous value is read once, so larger caches would not help
	kvs, err := found.fetch(context.Background())
	// A missing record is corruption, unless a compaction has overtaken the search.
	if errors.Is(err, record.ErrPruned) && revision < rd.compacted() {
		return nil, ErrCompacted
	}
	if err != nil {
		return nil, err
	}
	if len(kvs) == 0 {
		return nil, nil
	}
	return kvs[0], nil
}
