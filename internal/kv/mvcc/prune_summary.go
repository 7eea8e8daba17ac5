package mvcc

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// isSummarized reports whether a summary covers the revision.
func (s *State) isSummarized(r removedChange) bool { return !s.summarized.Less(r.revision()) }

// pruneSummaries adds to the batch the removal of a prefix of list from the summaries, and returns
// the length of that prefix. The caller must delete the same records in the same batch. Both
// together take about limit operations.
func (s *State) pruneSummaries(
	b pebbledb.Batch, list []removedChange, limit int,
) (n int, err error) {
	// A buffered summary would otherwise be written later, with the revisions that are deleted now.
	if err := s.summaryBuffer.write(); err != nil {
		return 0, err
	}
	it, err := s.db.NewIter(record.SummariesFrom(Revision{}))
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	p := summaryPruner{summaries: it, batch: b, repeated: s.removal.fromDisk}
	for p.cost < limit && n < len(list) && s.isSummarized(list[n]) {
		removed, err := p.pruneOne(list[n:])
		if err != nil {
			return 0, err
		}
		n += removed
	}
	return n, nil
}

// summaryPruner rewrites summaries without the revisions that are being removed.
type summaryPruner struct {
	summaries pebbledb.Iterator
	batch     pebbledb.Batch
	// repeated is set if some revisions may have been removed before. After a restart, the disk
	// queue repeats those of an interrupted removal. Otherwise, a missing revision is corruption.
	repeated bool
	cost     int    // of the work so far, in operations
	kept     []byte // buffer for the new summary
}

// pruneOne rewrites the summary that covers list[0]. It returns the number of revisions at the
// front of list that are then in no summary, which is at least 1.
func (p *summaryPruner) pruneOne(list []removedChange) (n int, err error) {
	it := p.summaries
	first := list[0].revision()
	if !it.SeekGE(record.SummaryKey(first)) {
		if err := it.Error(); err != nil {
			return 0, err
		}
		if p.repeated {
			return 1, nil // the last summary has become empty, and was deleted
		}
		return 0, fmt.Errorf("%w: no summary has revision %+v", ErrMalformed, first)
	}
	value, err := it.ValueAndErr()
	if err != nil {
		return 0, err
	}
	p.kept = slices.Grow(p.kept[:0], len(value))
	// Both the summary and the list are in revision order.
	filter := func(rev Revision, _ record.Record, encoded []byte) error {
		for p.repeated && n < len(list) && list[n].revision().Less(rev) {
			n++ // the interrupted removal has already taken this revision out
		}
		if n < len(list) && list[n].revision() == rev {
			n++
		} else {
			p.kept = append(p.kept, encoded...)
		}
		return nil
	}
	if err := record.EachSummarized(it.Key(), value, filter); err != nil {
		return 0, err
	}
	// A summary keeps its key, so revisions that were removed before may follow its last record.
	covers := func(r removedChange) bool {
		return bytes.Compare(record.SummaryKey(r.revision()), it.Key()) <= 0
	}
	for p.repeated && n < len(list) && covers(list[n]) {
		n++
	}
	if n == 0 {
		return 0, fmt.Errorf("%w: summary %x lacks revision %+v", ErrMalformed, it.Key(), first)
	}
	p.cost += summaryCost + len(value)/summaryCostBytes + deletionsFor(list[:n])
	if len(p.kept) == 0 {
		return n, p.batch.Delete(it.Key())
	}
	return n, p.batch.Set(it.Key(), p.kept)
}
