package record

import (
	"bytes"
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

// SalvageResult describes the result of Salvage.
type SalvageResult struct {
	// Lost lists the existing keys whose current values are missing, in order.
	Lost []string
	// LastUncertainRevision is the last revision at which a change of an unknown key may be lost,
	// or 0. A key that was last modified up to then may have changed since.
	LastUncertainRevision int64
}

// Salvage turns the readable records of a corrupt database into a valid one that has only the
// current revision of each key. Where the summaries show that such a revision is missing, it gets
// the value filler, so that an older value never takes its place.
//
// The compaction revision stays, because the caller still replays the Raft log, which may contain
// compactions. Reads of the history would be incomplete, so the caller must compact at the latest
// revision before it serves the database. A recovery does that when it raises the revision.
func Salvage(db pebbledb.DB, gaps []Gap, filler []byte) (SalvageResult, error) {
	if slices.ContainsFunc(gaps, func(g Gap) bool { return g.Touches(SummaryPrefix) }) {
		// Summaries with a gap would hide the readable records in that gap.
		if err := db.DeleteRange(DerivedRecords()); err != nil {
			return SalvageResult{}, err
		}
	}
	summarized, err := LastSummarized(db.Reader)
	if err != nil {
		return SalvageResult{}, err
	}
	var m Meta
	if err := m.Read(db.Reader); err != nil {
		return SalvageResult{}, err
	}
	found, err := takeInventory(db.Reader, m.Compacted)
	if err != nil {
		return SalvageResult{}, err
	}
	// The metadata that survived may be older than the records.
	m.Revision = max(m.Revision, found.lastRevision)
	// A gap may extend beyond the latest revision.
	uncertain := min(lastUnknown(gaps, summarized), m.Revision)
	incomplete := m.CheckSize(found.sizeBytes) != nil
	if incomplete && uncertain == 0 { // no gap shows where the records were lost
		uncertain = m.Revision
	}
	lost, err := keepOnly(db, m, found.current, filler)
	if err != nil {
		return SalvageResult{}, err
	}
	return SalvageResult{Lost: lost, LastUncertainRevision: uncertain}, nil
}

// keepOnly deletes all records except those in current, which it modifies, and stores m with the
// resulting logical size. It returns the keys whose records it had to replace, in order.
func keepOnly(
	db pebbledb.DB, m Meta, current map[string]currentRevision, filler []byte,
) (lost []string, err error) {
	b := db.NewBatch()
	defer b.Close()
	m.Bytes = 0
	err = Each(db.Reader, UpTo(m.Revision), func(rev Revision, r Record) error {
		if c, exists := current[string(r.Key)]; exists && c.revision == rev {
			delete(current, string(r.Key))
			m.Bytes += r.SizeBytes()
			return nil
		}
		if err := b.Delete(AppendKey(nil, rev)); err != nil {
			return err
		}
		return commitIfFull(b)
	})
	if err != nil {
		return nil, err
	}
	// The keys that remain in current are those that a summary lists, but whose record is gone.
	for key, c := range current {
		r := Record{
			Key: []byte(key), Value: filler, Create: c.create, Version: c.version, Lease: c.lease,
		}
		if err := b.Set(AppendKey(nil, c.revision), Append(nil, c.revision.Main, r)); err != nil {
			return nil, err
		}
		if err := commitIfFull(b); err != nil {
			return nil, err
		}
		lost = append(lost, key)
		m.Bytes += r.SizeBytes()
	}
	slices.Sort(lost)
	// The summaries and the disk index list the deleted records, so they are deleted too.
	if err := b.DeleteRange(DerivedRecords()); err != nil {
		return nil, err
	}
	if err := m.Write(b); err != nil {
		return nil, err
	}
	return lost, b.Commit()
}

// currentRevision is the last put of a key that has not been deleted since.
type currentRevision struct {
	revision               Revision
	create, version, lease int64
}

// inventory is the content of a database according to the summaries and the records after them.
type inventory struct {
	current      map[string]currentRevision // the existing keys
	sizeBytes    int64                      // the logical size of the readable revisions
	lastRevision int64                      // 0 if there are no revisions
}

// takeInventory scans a database with the given compaction revision.
func takeInventory(db pebbledb.Reader, compacted int64) (inventory, error) {
	current := make(map[string]currentRevision)
	counter := NewSizeCounter(compacted)
	var lastRevision int64
	err := EachHead(db, 0, math.MaxInt64, func(rev Revision, r Record) error {
		key := string(r.Key)
		counter.Add(key, rev.Main, r.SizeBytes(), r.Tombstone)
		lastRevision = rev.Main
		if r.Tombstone {
			delete(current, key)
		} else {
			current[key] = currentRevision{
				revision: rev, create: r.Create, version: r.Version, lease: r.Lease,
			}
		}
		return nil
	})
	if err != nil {
		return inventory{}, err
	}
	return inventory{
		current: current, sizeBytes: counter.SizeBytes, lastRevision: lastRevision,
	}, nil
}

// lastUnknown returns the last revision that is in a gap and after the summaries, or 0 if there is
// none. It returns math.MaxInt64 if a gap has no known last revision.
func lastUnknown(gaps []Gap, summarized Revision) (last int64) {
	for _, g := range gaps {
		if !g.Touches(Prefix) {
			continue
		}
		end, err := DecodeKey(g.Last)
		if err != nil {
			return math.MaxInt64 // the gap does not end at a record, so it may include any
		}
		if summarized.Less(end) {
			last = max(last, end.Main)
		}
	}
	return last
}

// commitIfFull commits and empties the batch if it exceeds salvageBatchBytes.
func commitIfFull(b pebbledb.Batch) error {
	if b.Len() <= salvageBatchBytes {
		return nil
	}
	if err := b.Commit(); err != nil {
		return err
	}
	b.Reset()
	return nil
}
