package mvcc

import (
	"context"
	"errors"
	"sync"

	"github.com/kvorum/kvorum/internal/util/budget"
)

const (
	// windowBytes limits the records of a window, and windowMatches their number.
	windowBytes   = 2 << 20
	windowMatches = 2048
	// maxReadAheadBytes is the size of the largest pair that is read ahead. A larger one has an
	// SSTable block to itself.
	maxReadAheadBytes = 64 << 10
)

// readAhead reads the records of a plan's matches one window at a time, in revision order. Keys
// that were written at about the same time share SSTable blocks, which lookups in key order would
// load repeatedly. A goroutine reads the next window while the current one is consumed.
//
// No iterator stays open between windows, so a slow consumer pins no memtables or SSTables.
type readAhead struct {
	plan          *plan
	current, next *window
	reading       sync.WaitGroup // the goroutine that fills next
	release       func()
}

// window holds the stored records of the matches from first up to, but not including, end.
type window struct {
	first, end int
	records    [windowMatches][]byte // nil for a record that was not read
	buffer     []byte
	err        error
}

var windows = sync.Pool{New: func() any { return new(window) }}

// newReadAhead returns nil if the plan reads few values, or if memory is scarce.
func newReadAhead(ctx context.Context, p *plan) *readAhead {
	if len(p.matches) <= fewKeys || p.noValues && p.isLatest() {
		return nil
	}
	release, ok := budget.FromContext(ctx).TakeOptional(2 * windowBytes)
	if !ok {
		return nil
	}
	r := &readAhead{
		plan: p, current: windows.Get().(*window), next: windows.Get().(*window), release: release,
	}
	r.current.end = 0
	return r
}

// record returns the record of match i, or nil if it was not read ahead. The result is valid until
// the next call, whose i must be higher.
func (r *readAhead) record(ctx context.Context, i int) ([]byte, error) {
	if r == nil || i == 0 { // the first pair often decides a transaction's comparison
		return nil, nil
	}
	if r.current.end == 0 {
		r.next.fill(ctx, r.plan, i)
	}
	for i >= r.current.end {
		r.reading.Wait()
		r.current, r.next = r.next, r.current
		if end := r.current.end; end < len(r.plan.matches) {
			r.reading.Go(func() { r.next.fill(ctx, r.plan, end) })
		}
	}
	return r.current.records[i-r.current.first], r.current.err
}

// close must be called before the plan is released.
func (r *readAhead) close() {
	if r == nil {
		return
	}
	r.reading.Wait()
	windows.Put(r.current)
	windows.Put(r.next)
	r.release()
}

var errWindowFull = errors.New("read-ahead window is full")

// fill reads the window that starts at a match. The index has only the size of each key's latest
// value, so older records may not fit.
func (w *window) fill(ctx context.Context, p *plan, first int) {
	clear(w.records[:])
	var wanted []int
	var size int64
	limit := min(len(p.matches), first+windowMatches)
	for w.first, w.end = first, first; w.end < limit; w.end++ {
		m := p.matches[w.end]
		inMemory := m.revision() == m.rev && (p.noValues || m.value.Load() != nil)
		if m.sizeBytes() > maxReadAheadBytes || inMemory {
			continue
		}
		if size += m.sizeBytes(); size > windowBytes {
			break
		}
		wanted = append(wanted, w.end)
	}
	if min(size, windowBytes) > int64(len(w.buffer)) {
		w.buffer = make([]byte, min(2*size, windowBytes))
	}
	free := w.buffer
	w.err = p.eachRecord(ctx, wanted, func(i int, record []byte) error {
		if len(record) > len(free) {
			return errWindowFull
		}
		n := copy(free, record)
		w.records[i-first], free = free[:n], free[n:]
		return nil
	})
	if errors.Is(w.err, errWindowFull) {
		w.err = nil
	}
}
