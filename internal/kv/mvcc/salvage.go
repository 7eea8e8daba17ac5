package mvcc

import (
	"bytes"
	"cmp"
	"errors"
	"math"
	"slices"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// salvageBatchBytes is the size of the batches that Salvage writes.
const salvageBatchBytes = 1 << 20

// Gap is a range of Pebble keys, including both ends, in which records may be missing.
type Gap struct{ First, Last []byte }

// Touches reports whether the gap may include a key that starts with prefix.
func (g Gap) Touches(prefix byte) bool {
	return bytes.Compare(g.First, []byte{prefix + 1}) < 0 &&
		bytes.Compare(g.Last, []byte{prefix}) >= 0
}

// IsRecord reports whether a Pebble key is that of a revision. Such a key is written only once.
func IsRecord(key []byte) bool { return len(key) > 0 && key[0] == recordPrefix }

// IsLogicalSize reports whether a Pebble key is that of the logical size, which Salvage reduces.
func IsLogicalSize(key []byte) bool { return string(key) == metaBytes }

// Salvaged describes the result of Salvage.
type Salvaged struct {
	// Lost lists the existing keys whose current values are missing, in order.
	Lost []string
	// Uncertain is the last revision that may be missing without a record of its key, or 0. A key
	// that was last modified up to then may have changed since.
	Uncertain int64
}

// Salvage turns the readable records of a corrupt database into a valid one that has only the
// current revision of each key. Where the summaries show that such a revision is missing, it gets
// the value filler, so that an older value never takes its place.
func Salvage(db pebbledb.DB, gaps []Gap, filler []byte) (result Salvaged, err error) {
	from, to := DerivedRecords()
	if slices.ContainsFunc(gaps, func(g Gap) bool { return g.Touches(summaryPrefix) }) {
		err = db.DeleteRange(from, to)
	}
	var m meta
	summarized, unread := lastSummarized(db.Reader)
	if err := errors.Join(err, unread, m.read(db.Reader)); err != nil {
		return result, err
	}
	current := make(map[string]*entry)
	err = eachHead(db.Reader, 0, math.MaxInt64, func(rev Revision, r record) error {
		if m.revision = max(m.revision, rev.Main); r.tombstone {
			delete(current, string(r.key))
		} else {
			e := loadedOf(rev, r).entry
			current[e.key] = e
		}
		return nil
	})
	if err != nil {
		return result, err
	}
	w := salvageWriter{batch: db.NewBatch()}
	defer w.batch.Close()
	m.bytes = 0
	err = eachRecord(db.Reader, upTo(m.revision), func(rev Revision, r record) error {
		if e := current[string(r.key)]; e != nil && e.revision() == rev {
			delete(current, e.key)
			m.bytes += r.sizeBytes()
			return nil
		}
		w.err = w.batch.Delete(appendRecordKey(nil, rev))
		w.commitIfFull()
		return w.err
	})
	for key, e := range current {
		r := record{
			key: []byte(key), value: filler, create: e.create, version: e.version, lease: e.lease(),
		}
		w.set(appendRecordKey(nil, e.revision()), appendRecord(nil, e.main, r))
		result.Lost, m.bytes = append(result.Lost, key), m.bytes+r.sizeBytes()
	}
	slices.Sort(result.Lost)
	result.Uncertain = min(lastUnknown(gaps, summarized), m.revision)
	return result, cmp.Or(err, w.err, w.batch.DeleteRange(from, to), m.write(w.batch),
		w.batch.Commit())
}

// lastUnknown returns the last revision that is in a gap and after the summaries, or 0.
func lastUnknown(gaps []Gap, summarized Revision) (last int64) {
	for _, g := range gaps {
		if !g.Touches(recordPrefix) {
			continue
		}
		end, err := decodeRecordKey(g.Last)
		if err != nil {
			return math.MaxInt64
		}
		if summarized.less(end) {
			last = max(last, end.Main)
		}
	}
	return last
}

// salvageWriter writes in batches of salvageBatchBytes. After an error, it writes nothing.
type salvageWriter struct {
	batch pebbledb.Batch
	err   error
}

func (w *salvageWriter) set(key, value []byte) {
	if w.err == nil {
		w.err = w.batch.Set(key, value)
	}
	w.commitIfFull()
}

func (w *salvageWriter) commitIfFull() {
	if w.err == nil && w.batch.Len() > salvageBatchBytes {
		w.err = w.batch.Commit()
		w.batch.Reset()
	}
}
