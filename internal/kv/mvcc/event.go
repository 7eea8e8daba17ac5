package mvcc

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// Event is one change of one key. Except for Expand, it is immutable.
type Event struct {
	Revision Revision
	// Deleted is true if the key was deleted. KV then has only Key and ModRevision set.
	Deleted bool
	KV      *mvccpb.KeyValue
	// Attribution is the value passed to Writer.Attribute, or "" if there was none.
	Attribution string
	// Previous is the pair that the change replaced, if Writer.RecordPrevious was called and the
	// value was cached. It is nil otherwise.
	Previous *mvccpb.KeyValue

	// compressed is the stored form of KV.Value until Expand is called, and omittedBytes is the
	// length of the value meanwhile.
	compressed   []byte
	omittedBytes int
}

// Expand sets KV.Value of an event from History. It does nothing if the value is already set.
func (e *Event) Expand() error {
	if e.compressed == nil {
		return nil
	}
	r := record{key: e.KV.Key, compressed: e.compressed}
	if err := r.expand(new([]byte)); err != nil {
		return err
	}
	e.KV.Key, e.KV.Value, e.compressed, e.omittedBytes = bytes.Clone(r.key), r.value, nil, 0
	return nil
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
	valueBytes := len(e.KV.Value) + e.omittedBytes
	return len(e.KV.Key) + valueBytes + len(e.Attribution) + eventOverheadBytes
}

// eventOverheadBytes is the memory that an event uses in addition to its key and value.
const eventOverheadBytes = 160

// History returns the events in the revision range [from, to] in order, and the revision at which
// to continue, which is to+1 if nothing remains. It stops at the first revision boundary after
// maxBytes, so it never splits a revision. It returns ErrCompacted if from has been compacted. It
// is safe for concurrent use.
//
// A watcher skips the events of other keys, so values are not decompressed here. Call Event.Expand
// before reading one.
func (s *State) History(from, to int64, maxBytes int) (events []Event, next int64, err error) {
	if from < s.CompactRevision() {
		return nil, 0, ErrCompacted
	}
	events, next, err = s.scan(from, to, maxBytes)
	// A concurrent compaction may have removed records during the scan.
	if err == nil && from < s.CompactRevision() {
		return nil, 0, ErrCompacted
	}
	return events, next, err
}

func (s *State) scan(from, to int64, maxBytes int) (events []Event, next int64, err error) {
	it, err := s.db.NewIter(&pebble.IterOptions{
		LowerBound: appendRecordKey(nil, Revision{Main: from}),
		UpperBound: appendRecordKey(nil, Revision{Main: to + 1}),
	})
	if err != nil {
		return nil, 0, err
	}
	defer it.Close()
	size := 0
	for ok := it.First(); ok; ok = it.Next() {
		rev, err := decodeRecordKey(it.Key())
		if err != nil {
			return nil, 0, err
		}
		if n := len(events); n > 0 && size >= maxBytes && events[n-1].Revision.Main != rev.Main {
			return events, rev.Main, nil
		}
		e, err := readEvent(it, rev)
		if err != nil {
			return nil, 0, err
		}
		events = append(events, e)
		size += e.SizeBytes()
	}
	return events, to + 1, it.Error()
}

func readEvent(it *pebble.Iterator, rev Revision) (Event, error) {
	value, err := it.ValueAndErr()
	if err != nil {
		return Event{}, err
	}
	r, err := decodeRecord(bytes.Clone(value), rev.Main)
	if err != nil {
		return Event{}, err
	}
	e := Event{
		Revision: rev, Deleted: r.tombstone, Attribution: string(r.attribution),
		compressed: r.compressed, omittedBytes: r.omittedBytes,
	}
	if e.Deleted {
		e.KV = &mvccpb.KeyValue{Key: r.key, ModRevision: rev.Main}
	} else {
		e.KV = r.keyValue(rev.Main)
	}
	return e, nil
}
