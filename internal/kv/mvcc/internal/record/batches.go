package record

import (
	"cmp"
	"sync"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// Reading a block takes much longer than using its records, and a snapshot or a hash needs them all
// in order. InBatches therefore cuts the revisions into spans. Each reader takes the next span,
// encodes it into a buffer, and delivers that once the previous span has been delivered:
//
//	reader 1   | read span 1 | deliver | read span 3     | deliver |
//	reader 2   | read span 2 | wait    | deliver | read span 4     | deliver |

const (
	// A span should have about spanBytes of output or spanRecords records, whichever is less. Each
	// span costs a seek, and restarts Pebble's readahead.
	spanBytes   = 1 << 20
	spanRecords = 8192
	// MaxBatchBytes limits the buffer of a reader, except for its last record. A span with more
	// output is delivered in several batches.
	MaxBatchBytes = 2 * spanBytes
	// The first span has firstSpanRevisions main revisions. A later one has at most maxSpanGrowth
	// times those of an earlier one, because the next revisions may be denser.
	firstSpanRevisions = 1
	maxSpanGrowth      = 4
	maxSpanRevisions   = 1 << 32
)

// Span is the main revisions in [From, To).
type Span struct{ From, To int64 }

// Bounds returns iterator bounds for the records of the span.
func (s Span) Bounds() pebbledb.Bounds {
	return pebbledb.Bounds{
		Lower: AppendKey(nil, Revision{Main: s.From}), Upper: AppendKey(nil, Revision{Main: s.To}),
	}
}

// Batch collects the output for one span.
type Batch struct {
	// Bytes is the output that has not been delivered. The reader of the span appends to it.
	Bytes []byte

	visit func([]byte) error
	// previous receives the result of the previous span. It is nil once that has arrived.
	previous           <-chan error
	records, sizeBytes int64 // of the whole span
	err                error // the first error of this span or of an earlier one
}

// EndRecord must follow the output of each record. After an error, the reader must stop.
func (b *Batch) EndRecord() error {
	b.records++
	if len(b.Bytes) < MaxBatchBytes {
		return nil
	}
	return b.deliver()
}

// deliver waits for the earlier spans, and passes on the output unless one of them has failed.
func (b *Batch) deliver() error {
	if b.previous != nil {
		b.err = <-b.previous
		b.previous = nil
	}
	if b.err == nil && len(b.Bytes) > 0 {
		b.err = b.visit(b.Bytes)
	}
	b.sizeBytes += int64(len(b.Bytes))
	b.Bytes = b.Bytes[:0]
	return b.err
}

// InBatches calls read for spans that cover all, on up to readers goroutines at
// once, including the caller's. It passes their output to visit in revision order, one call at a
// time, and returns the first error in that order. visit must not retain its argument. The records
// must not change meanwhile.
func InBatches(
	db pebbledb.Reader, all Span, readers int,
	read func(Span, *Batch) error, visit func([]byte) error,
) error {
	it, err := db.NewIter(all.Bounds())
	if err != nil {
		return err
	}
	spans := &spanSource{it: it, rest: all, revisions: firstSpanRevisions, mayBeInGap: true}
	spans.last = make(chan error, 1)
	spans.last <- nil
	var running sync.WaitGroup
	for range readers - 1 {
		running.Go(func() { spans.readAll(read, visit) })
	}
	spans.readAll(read, visit)
	running.Wait()
	return cmp.Or(<-spans.last, it.Close())
}

// spanSource hands out consecutive spans.
type spanSource struct {
	mu        sync.Mutex
	it        pebbledb.Iterator // finds the first record after a gap
	rest      Span              // empty at the end, and after an error
	revisions int64             // the length of the next span
	last      chan error        // receives the result of the latest span
	// mayBeInGap is set until a span has records. A seek for each span would read a block twice.
	mayBeInGap bool
}

// readAll reads and delivers spans until there are none left.
func (s *spanSource) readAll(read func(Span, *Batch) error, visit func([]byte) error) {
	var buffer []byte
	for {
		result := make(chan error, 1)
		span, previous := s.take(result)
		if previous == nil {
			return
		}
		b := Batch{Bytes: buffer, visit: visit, previous: previous}
		readErr := read(span, &b)
		err := b.deliver()
		if err == nil {
			err = readErr
		}
		result <- err
		s.finish(span, &b, err)
		buffer = b.Bytes
	}
}

// take returns the next span, and the channel with the result of the previous one. The caller must
// send its own to result. previous is nil if there is no further span.
func (s *spanSource) take(result chan error) (_ Span, previous <-chan error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	span := s.rest
	if span.From >= span.To {
		return Span{}, nil
	}
	// The seek skips the revisions that were never used, of which a restore leaves a billion. If it
	// finds no valid key, the span takes the rest, and its reader meets any error again.
	if !s.mayBeInGap {
		span.To = span.From + min(s.revisions, span.To-span.From)
	} else if s.it.SeekGE(AppendKey(nil, Revision{Main: span.From})) {
		if first, err := DecodeKey(s.it.Key()); err == nil {
			span.To = first.Main + min(s.revisions, span.To-first.Main)
		}
	}
	s.rest.From = span.To
	previous = s.last
	s.last = result
	return span, previous
}

// finish derives the length of the next spans from one that has been read.
func (s *spanSource) finish(span Span, b *Batch, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.rest = Span{}
		return
	}
	s.mayBeInGap = b.records == 0
	// A span that has skipped unused revisions does not predict the next one.
	revisions := min(span.To-span.From, s.revisions)
	s.revisions = max(1, min(
		revisions*spanBytes/max(b.sizeBytes, 1), revisions*spanRecords/max(b.records, 1),
		revisions*maxSpanGrowth, maxSpanRevisions,
	))
}
