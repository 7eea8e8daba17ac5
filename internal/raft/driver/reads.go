package driver

import (
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/kvorum/kvorum/replica/group"
)

// Reading is a pending linearizable read. Reads that share a read index share a Done channel.
type Reading struct {
	member *Member
	reads  *reads
	batch  *readBatch
	left   atomic.Bool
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
	r.member, r.reads, r.batch = m, all, b
	return nil
}

// Done returns a channel that is closed when the result is available.
func (r *Reading) Done() <-chan struct{} { return r.batch.done }

// Result returns an index that the state machine has reached, or an error. Call it after Done is
// closed.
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
	if r.left.CompareAndSwap(false, true) {
		r.batch.released.Add(1)
		r.reads.leave()
	}
}

// reads queues readers until the next ReadIndex request. It is safe for concurrent use.
type reads struct {
	limit int
	wake  func()

	mu      sync.Mutex
	next    *readBatch // the batch that new readers join, or nil
	waiting int        // reads that have not been released
	now     int        // ticks since startup
	stopped error
}

// readBatch is a set of reads that share one read index.
type readBatch struct {
	done      chan struct{}
	id        uint64      // of the core.Read event, once requested
	size      int         // number of reads
	createdAt int         // reads.now when the batch was created
	index     group.Index // set before done is closed
	err       error
	released  atomic.Int64 // number of reads that no longer wait
}

func (r *reads) join() (*readBatch, error) {
	r.mu.Lock()
	if r.stopped != nil {
		r.mu.Unlock()
		return nil, r.stopped
	}
	if r.waiting >= r.limit {
		r.mu.Unlock()
		return nil, ErrOverloaded
	}
	r.waiting++
	b := r.next
	first := b == nil
	if first {
		b = &readBatch{done: make(chan struct{}), createdAt: r.now}
		r.next = b
	}
	b.size++
	r.mu.Unlock()
	if first {
		r.wake()
	}
	return b, nil
}

func (r *reads) leave() {
	r.mu.Lock()
	r.waiting--
	r.mu.Unlock()
}

// demand returns the reads that wait for the next batch.
func (r *reads) demand() demand {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.next == nil {
		return demand{}
	}
	d := demand{queued: r.next.size, expected: r.next.size, outstanding: r.waiting}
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

// tick fails the reads, in r or in q, that have waited longer than limit ticks. If limit is zero,
// it only discards abandoned batches. It must be called on the loop.
func (r *reads) tick(q *readQueue, limit int, leaderless bool) {
	r.mu.Lock()
	r.now++
	r.mu.Unlock()
	if limit == 0 {
		q.discardAbandoned()
		return
	}
	late := ErrTimedOut
	if leaderless {
		late = ErrNoLeader
	}
	late = fmt.Errorf("%w: read not served after %d ticks", late, limit)
	r.mu.Lock()
	now := r.now
	if b := r.next; b != nil && now-b.createdAt > limit {
		r.next = nil
		b.finish(late)
	}
	r.mu.Unlock()
	expire := func(b *readBatch) bool {
		if now-b.createdAt <= limit {
			return false
		}
		b.finish(late)
		return true
	}
	q.requested = slices.DeleteFunc(q.requested, expire)
	q.waiting = slices.DeleteFunc(q.waiting, expire)
}

// reject fails all reads in r and in q. It must be called on the loop.
func (r *reads) reject(q *readQueue, cause error) {
	if b := r.take(); b != nil {
		b.finish(cause)
	}
	q.stop(cause)
}

func (r *reads) stop(cause error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stopped = cause
	if r.next != nil {
		r.next.finish(cause)
		r.next = nil
	}
}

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
func (q *readQueue) confirm(id uint64, index group.Index) {
	if len(q.requested) == 0 || q.requested[0].id != id {
		return // a probe, or a batch that has timed out
	}
	q.requested[0].index = index
	q.waiting = append(q.waiting, q.requested[0])
	q.requested = slices.Delete(q.requested, 0, 1)
}

// release completes the batches whose index has been applied.
func (q *readQueue) release(applied group.Index) {
	n := 0
	for n < len(q.waiting) && q.waiting[n].index <= applied {
		q.waiting[n].finish(nil)
		n++
	}
	q.waiting = slices.Delete(q.waiting, 0, n)
}

// discardAbandoned keeps the queue from growing while the state machine makes no progress.
func (q *readQueue) discardAbandoned() {
	q.waiting = slices.DeleteFunc(q.waiting, func(b *readBatch) bool {
		if b.released.Load() < int64(b.size) {
			return false
		}
		b.finish(ErrTimedOut)
		return true
	})
}

func (q *readQueue) stop(cause error) {
	for _, b := range slices.Concat(q.waiting, q.requested) {
		b.finish(cause)
	}
	*q = readQueue{id: q.id}
}
