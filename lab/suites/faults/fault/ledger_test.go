package fault

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// outcome is what is known about one put or delete.
type outcome uint8

const (
	never   outcome = iota // not sent
	unknown                // sent, but it failed or has no response yet
	done                   // acknowledged
)

// record is what is known about one key. Invariants: del != never only if put == done, and revision
// != 0 if and only if put == done.
type record struct {
	put, del outcome
	revision int64 // revision of the acknowledged put
}

// ledger holds the records of all writers. It is safe for concurrent use.
type ledger struct {
	mu      sync.Mutex
	records [][]record // by writer and sequence number
	acks    []int64    // acknowledged requests by member, over all cycles
	top     int64      // highest acknowledged revision
	waiting []*ackWaiter
	gaps    []gapTracker // by member
}

// ackWaiter waits until each member has reached a number of acknowledgments and the latest
// acknowledgment is from at least the given term. The ledger then closes hit.
type ackWaiter struct {
	want []int64 // by member; 0 ignores the member
	term uint64  // 0 accepts any term
	hit  chan struct{}
	at   time.Time // when hit was closed
}

func newLedger(writers, members int) *ledger {
	return &ledger{
		records: make([][]record, writers), acks: make([]int64, members),
		gaps: make([]gapTracker, members),
	}
}

// key returns a writer's key for a sequence number. A writer's keys sort by sequence number.
func key(writer, seq int) []byte { return fmt.Appendf(nil, "w%02d/%08d", writer, seq) }

// value returns the binary value for a writer's sequence number. No two keys have the same value.
func value(writer, seq int) []byte {
	rng := rand.New(rand.NewPCG(uint64(writer), uint64(seq)))
	out := binary.BigEndian.AppendUint64(nil, uint64(writer)<<40|uint64(seq))
	for range rng.IntN(200) {
		out = append(out, byte(rng.Uint32()))
	}
	return out
}

// sending records that the writer is about to put its next key and returns the key's sequence
// number.
func (l *ledger) sending(writer int) (seq int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.records[writer] = append(l.records[writer], record{put: unknown})
	return len(l.records[writer]) - 1
}

// deleting records that a delete is about to be sent. If the key is not known to exist, it records
// nothing and returns false.
func (l *ledger) deleting(writer, seq int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if seq < 0 || l.records[writer][seq].put != done || l.records[writer][seq].del != never {
		return false
	}
	l.records[writer][seq].del = unknown
	return true
}

// acked records an acknowledged put.
func (l *ledger) acked(writer, seq, member int, h *pb.ResponseHeader) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := &l.records[writer][seq]
	r.put, r.revision = done, h.Revision
	l.countLocked(member, h)
}

// deleted records an acknowledged delete.
func (l *ledger) deleted(writer, seq, member int, h *pb.ResponseHeader) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.records[writer][seq].del = done
	l.countLocked(member, h)
}

func (l *ledger) countLocked(member int, h *pb.ResponseHeader) {
	now := time.Now()
	l.acks[member]++
	l.top = max(l.top, h.Revision)
	l.gaps[member].observe(now)
	kept := l.waiting[:0]
	for _, w := range l.waiting {
		if h.RaftTerm >= w.term && l.reachedLocked(w) {
			w.at = now
			close(w.hit)
		} else {
			kept = append(kept, w)
		}
	}
	l.waiting = kept
}

func (l *ledger) reachedLocked(w *ackWaiter) bool {
	for m, want := range w.want {
		if l.acks[m] < want {
			return false
		}
	}
	return true
}

// inTerm returns a waiter for the member's next acknowledgment in the given term or a later one.
// The waiter's at field is valid once hit is closed.
func (l *ledger) inTerm(member int, term uint64) *ackWaiter {
	w := &ackWaiter{want: make([]int64, len(l.acks)), term: term, hit: make(chan struct{})}
	l.mu.Lock()
	defer l.mu.Unlock()
	w.want[member] = l.acks[member] + 1
	l.waiting = append(l.waiting, w)
	return w
}

// gapTracker measures the gaps between acknowledgments.
type gapTracker struct {
	last    time.Time
	longest time.Duration
}

func (p *gapTracker) observe(now time.Time) {
	if !p.last.IsZero() {
		p.longest = max(p.longest, now.Sub(p.last))
	}
	p.last = now
}

// longestPause returns the longest gap between acknowledgments on any of the members since the
// previous call for that member, including a gap that is still open.
func (l *ledger) longestPause(members []int) (longest time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range members {
		p := &l.gaps[m]
		longest = max(longest, p.longest)
		if !p.last.IsZero() {
			longest = max(longest, time.Since(p.last))
		}
		p.longest = 0
	}
	return longest
}

// waitAcks waits until each of the members has acknowledged n more requests.
func (l *ledger) waitAcks(ctx context.Context, members []int, n int64) error {
	w := &ackWaiter{want: make([]int64, len(l.acks)), hit: make(chan struct{})}
	l.mu.Lock()
	for _, m := range members {
		w.want[m] = l.acks[m] + n
	}
	if l.reachedLocked(w) {
		close(w.hit)
	} else {
		l.waiting = append(l.waiting, w)
	}
	l.mu.Unlock()
	select {
	case <-w.hit:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("waiting for %d acknowledged writes on each of members %v: %w", n,
			members, ctx.Err())
	}
}

// span is the range of a writer's keys that one verification covers.
type span struct {
	writer, from, to int // sequence numbers in [from, to)
	// before is a copy of the records, taken before the read.
	before []record
}

// snapshot copies a writer's records starting at sequence number from. It also returns the highest
// revision acknowledged so far.
func (l *ledger) snapshot(writer, from int) (span, int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := l.records[writer]
	from = min(from, len(all))
	return span{writer, from, len(all), append([]record(nil), all[from:]...)}, l.top
}

// totals returns the number of acknowledged requests and the highest revision.
func (l *ledger) totals() (acks, top int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, n := range l.acks {
		acks += n
	}
	return acks, l.top
}
