package driver

import (
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/replica/group"
)

// Reading is a pending linearizable read. Reads that share a read index share a Done channel.
type Reading struct {
	member *Member
	reads  *reads // Member.reads or Member.indexReads
	batch  *readBatch
	left   atomic.Bool // leave has been called
}

// BeginRead starts a read that waits for a read index and for the state machine to reach it. The
// caller must eventually call Result or GiveUp.
func (m *Member) BeginRead(r *Reading) error { return r.begin(m, &m.reads) }

// BeginReadIndex is like BeginRead, but waits only for the read index. The state machine may not
// have reached the index that Result returns.
func (m *Member) BeginReadIndex(r *Reading) error { return r.begin(m, &m.indexReads) }

func (r *Reading) begin(m *Member, all *reads) error {
	if err := m.applier.Failure(); err != nil {
		return err
	}
	b, err := all.join()
	if err != nil {
		return err
	}
	r.member = m
	r.reads = all
	r.batch = b
	return nil
}

// Done returns a channel that is closed when the result is available.
func (r *Reading) Done() <-chan struct{} { return r.batch.done }

// Result ends the read, and returns its read index or an error. After BeginRead, the state machine
// has reached that index. Call Result after Done is closed.
func (r *Reading) Result() (group.Index, error) {
	r.leave()
	return r.batch.index, r.batch.err
}

// GiveUp stops waiting for the read and returns an error that wraps cause.
func (r *Reading) GiveUp(cause error) (group.Index, error) {
	r.leave()
	if r.member.Leaderless() {
		return 0, fmt.Errorf("%w: %w", ErrNoLeader, cause)
	}
	return 0, cause
}

// leave releases the read's slot in Limits.WaitingReads, at most once.
func (r *Reading) leave() {
	first := r.left.CompareAndSwap(false, true)
	if first {
		r.batch.releasedCount.Add(1)
		r.reads.leave()
	}
}

// reads queues readers until the next ReadIndex request. It is safe for concurrent use.
//
// A read never joins a batch whose index has been requested. That index may precede a write that
// was acknowledged before the read began. A batch thus moves in one direction:
//
//	reads.next -> readQueue.requested -> readQueue.waiting -> finished
//
// It is in one place at a time, and is finished by the code that removes it, so it finishes once.
type reads struct {
	limit int    // Limits.WaitingReads
	wake  func() // wakes the loop

	// mu guards the fields below, and the size of next.
	mu           sync.Mutex
	next         *readBatch // the batch that new readers join, or nil
	waitingCount int        // reads that have not been released; at most limit
	now          int        // ticks since startup
	stopErr      error      // once it is set, next stays nil
}

// readBatch is a set of reads that share one read index.
type readBatch struct {
	done          chan struct{}
	id            uint64       // of the core.Read event, once requested
	size          int          // number of reads
	createdAt     int          // reads.now when the batch was created
	index         group.Index  // set before done is closed
	err           error        // set before done is closed
	releasedCount atomic.Int64 // number of reads that no longer wait
}

// join adds a read to the next batch, and returns that batch.
func (r *reads) join() (*readBatch, error) {
	r.mu.Lock()
	if r.stopErr != nil {
		r.mu.Unlock()
		return nil, r.stopErr
	}
	if r.waitingCount >= r.limit {
		r.mu.Unlock()
		return nil, ErrOverloaded
	}
	r.waitingCount++
	b := r.next
	first := b == nil
	if first {
		b = &readBatch{done: make(chan struct{}), createdAt: r.now}
		r.next = b
	}
	b.size++
	r.mu.Unlock()
	if first { // group commit counts the later ones when its alarm is due
		r.wake()
	}
	return b, nil
}

func (r *reads) leave() {
	r.mu.Lock()
	r.waitingCount--
	r.mu.Unlock()
}

// demand returns the reads that wait for the next batch.
func (r *reads) demand() demand {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.next == nil {
		return demand{}
	}
	d := demand{queued: r.next.size, expected: r.next.size, outstanding: r.waitingCount}
	if d.queued >= groupMinRequests {
		d.expected = math.MaxInt // waiting for an exact count costs CPU and does not help reads
	}
	return d
}

// take removes and returns the next batch, or nil.
func (r *reads) take() *readBatch {
	r.mu.Lock()
	defer r.mu.Unlock()
	b := r.next
	r.next = nil
	return b
}

// tick advances the clock, and fails the reads in r or in q that have waited longer than limit
// ticks. If limit is zero, it only discards abandoned batches. It must be called on the loop.
func (r *reads) tick(q *readQueue, limit int, leaderless bool) {
	r.mu.Lock()
	r.now++
	r.mu.Unlock()
	if limit == 0 {
		q.discardAbandoned()
		return
	}
	cause := ErrTimedOut
	if leaderless {
		cause = ErrNoLeader
	}
	expiry := fmt.Errorf("%w: read not served after %d ticks", cause, limit)
	r.mu.Lock()
	now := r.now
	isExpired := func(b *readBatch) bool { return now-b.createdAt > limit }
	if r.next != nil && isExpired(r.next) {
		r.next.finish(expiry)
		r.next = nil
	}
	r.mu.Unlock()
	q.requested = failReadBatches(q.requested, expiry, isExpired)
	q.waiting = failReadBatches(q.waiting, expiry, isExpired)
}

// failReadBatches fails the selected batches with err, and returns the others. It filters in place.
func failReadBatches(batches []*readBatch, err error, selected func(*readBatch) bool) []*readBatch {
	kept := batches[:0]
	for _, b := range batches {
		if selected(b) {
			b.finish(err)
		} else {
			kept = append(kept, b)
		}
	}
	clear(batches[len(kept):]) // do not retain the failed batches
	return kept
}

// reject fails all reads in r and in q. It must be called on the loop.
func (r *reads) reject(q *readQueue, cause error) {
	b := r.take()
	if b != nil {
		b.finish(cause)
	}
	q.stop(cause)
}

// stop fails the next batch and all later reads. Loop.Shutdown fails the batches in the loop's
// queue.
func (r *reads) stop(cause error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stopErr = cause
	if r.next != nil {
		r.next.finish(cause)
		r.next = nil
	}
}

// finish wakes the readers of the batch.
func (b *readBatch) finish(err error) {
	b.err = err
	close(b.done)
}

// readQueue holds the batches whose read index has been requested, and the batches that are waiting
// for their index to be applied. It is owned by the loop.
type readQueue struct {
	requested []*readBatch // oldest first
	id        uint64       // of the latest request
	waiting   []*readBatch // oldest first
}

// request returns the ID for the next core.Read event, which is for b. b is nil for a probe.
func (q *readQueue) request(b *readBatch) uint64 {
	q.id++
	if b != nil {
		b.id = q.id
		q.requested = append(q.requested, b)
	}
	return q.id
}

// confirm records the index of request id. The Core confirms requests in order.
func (q *readQueue) confirm(id uint64, index group.Index) error {
	if len(q.requested) == 0 || id < q.requested[0].id {
		return nil // a probe, or a batch that has timed out
	}
	b := q.requested[0]
	if id != b.id { // b would block all later batches
		return assert.Failed("read %d is confirmed before read %d", b.id, id)
	}
	b.index = index
	q.waiting = append(q.waiting, b)
	q.requested = slices.Delete(q.requested, 0, 1)
	return nil
}

// release completes the batches whose index has been applied. It stops at the first other one,
// because waiting longer is always safe.
func (q *readQueue) release(applied group.Index) {
	n := 0
	for n < len(q.waiting) && q.waiting[n].index <= applied {
		q.waiting[n].finish(nil)
		n++
	}
	q.waiting = slices.Delete(q.waiting, 0, n)
}

// discardAbandoned drops the waiting batches whose readers have all given up. The queue would
// otherwise grow while the state machine makes no progress.
func (q *readQueue) discardAbandoned() {
	isAbandoned := func(b *readBatch) bool { return b.releasedCount.Load() >= int64(b.size) }
	q.waiting = failReadBatches(q.waiting, ErrTimedOut, isAbandoned)
}

// stop fails all batches. It keeps the last ID, because the Core may still confirm earlier
// requests, which must not match later batches.
func (q *readQueue) stop(cause error) {
	for _, b := range slices.Concat(q.waiting, q.requested) {
		b.finish(cause)
	}
	*q = readQueue{id: q.id}
}
