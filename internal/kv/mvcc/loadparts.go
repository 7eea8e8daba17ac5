package mvcc

import (
	"cmp"
	"math"
	"runtime"
	"sync"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
)

const (
	// minRebuildPart is the minimum number of records that justifies a separate goroutine.
	minRebuildPart = 100_000
	// maxRebuildParts limits the number of parts (revision ranges loaded in parallel), because each
	// merge step scans the first record of every part.
	maxRebuildParts = 8
	// rebuildBytes is the approximate memory that a record uses while the index is built. It allows
	// for a 32-byte key, so it can be used alone. An estimate that is compared with a limit adds
	// the keys in full, because they may be much longer. Counting 32 bytes twice errs on the safe
	// side.
	rebuildBytes = 400
	// maxCollectedRecords is the number of records beyond which an index exceeds its limits in
	// memory, whatever Options.IndexBytes is.
	maxCollectedRecords = (index.MaxKeyIndexBytes + index.MaxHistoryIndexBytes) /
		index.RevisionBytes
)

// progressEvery is the number of records that a loading goroutine reads between calls to
// Options.OnLoadProgress.
const progressEvery = 1 << 14

// loadProgress tracks the combined progress of all parts.
type loadProgress struct {
	total  int                            // the estimated number of records
	report func(records, total int) error // may be nil

	mu   sync.Mutex // guards done and serializes calls to report
	done int

	singleRecords int // the number of calls of advanceByOne
}

// advanceByOne adds one record to the progress. Unlike advance, it is not safe for concurrent use.
func (p *loadProgress) advanceByOne() error {
	p.singleRecords++
	if p.singleRecords%progressEvery != 0 {
		return nil
	}
	return p.advance(progressEvery)
}

// advance reports that further records have been read. An error means that Open must stop.
func (p *loadProgress) advance(records int) error {
	if p.report == nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.done += records
	return p.report(p.done, max(p.done, p.total)) // the estimate may be too low
}

// partsFor returns the number of parts for the given number of records: as many as have minPart
// records and a CPU each, up to maxRebuildParts, but at least one.
func partsFor(records, minPart int) int {
	return max(1, min(records/minPart, runtime.GOMAXPROCS(0), maxRebuildParts))
}

// readParts reads the records after the horizon, with one goroutine per part.
func (s *State) readParts(
	tables []record.Table, minPart int, progress *loadProgress,
) ([]index.Part, error) {
	spans := divide(tables, s.view.Disk.Horizon+1, partsFor(record.CountIn(tables), minPart))
	parts := make([]index.Part, len(spans))
	errs := make([]error, len(spans))
	var reading sync.WaitGroup
	for i, span := range spans {
		reading.Go(func() { parts[i], errs[i] = s.readPart(span, progress) })
	}
	reading.Wait()
	return parts, cmp.Or(errs...)
}

// partSpan is the main revisions [from, to) of a part. It never splits a transaction, because a
// part could then not tell which changes are followed by another.
type partSpan struct {
	from, to int64
	records  int // an estimate
}

// divide splits the revisions from first onward into n spans with about the same number of records.
// Equal ranges of revisions would not do, because compaction thins out the older ones.
func divide(tables []record.Table, first int64, n int) []partSpan {
	spans := make([]partSpan, n)
	total := record.CountIn(tables)
	assigned := 0
	for i := range spans {
		span := partSpan{from: first, to: math.MaxInt64} // the last one includes the memtables
		target := total * (i + 1) / n                    // the records of the spans up to this one
		for len(tables) > 0 && assigned < target {
			span.records += tables[0].Records
			assigned += tables[0].Records
			tables = tables[1:]
		}
		if len(tables) > 0 && i < n-1 {
			// The next table may begin before this span, because tables can overlap.
			span.to = max(tables[0].FirstRevision(), span.from)
		}
		spans[i] = span
		first = span.to
	}
	return spans
}

// readPart reads the records of a span, or their summaries.
func (s *State) readPart(span partSpan, progress *loadProgress) (index.Part, error) {
	p := index.NewPart(span.records)
	err := record.EachHead(s.db.Reader, span.from, span.to,
		func(rev Revision, r record.Record) error {
			p.Add(rev, r)
			if p.Len()%progressEvery == 0 {
				return progress.advance(progressEvery)
			}
			return nil
		})
	return p, err
}
