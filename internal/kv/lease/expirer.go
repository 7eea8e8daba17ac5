package lease

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// Limits of an Expirer.
const (
	// CheckpointInterval is the interval at which the remaining TTL of a long lease is
	// checkpointed. A lease whose TTL does not exceed it is not checkpointed.
	CheckpointInterval = 5 * time.Minute
	// firstCheckpoint is the interval at the start of a term. It then grows with the age of the
	// term, so that a leader that crashes early has still recorded half of its time.
	firstCheckpoint = 10 * time.Second
	// maxBatchLeases limits the length of each list in a Batch.
	maxBatchLeases = 256
	// maxBatchKeys limits the number of keys that one Batch deletes. A lease with more keys is the
	// only expired lease in its batch.
	maxBatchKeys = 256
)

// ErrNotLeader is returned by an Expirer that has not been started or is still loading the leases.
// Another member may be the leader.
var ErrNotLeader = errors.New(
	"this member does not track lease expiration: it is not the active leader")

// Expirer tracks the deadlines of all leases during one leader's term. Use NewExpirer to create
// one.
type Expirer struct {
	mu   sync.Mutex
	term uint64 // 0 while stopped
	// starting is true while Start lists the leases. A lease that is missing from items may then
	// still exist.
	starting bool
	began    time.Time // of the term
	items    map[ID]*item
	// expiries and checkpoints are separate, so that no number of checkpoints delays an expiry.
	expiries, checkpoints queue
	pending               map[ID]bool // leases in the batch that is being proposed
	// settled is closed when the outcome of the proposed batch is known. It is nil if no batch is
	// in flight.
	settled chan struct{}
	wake    chan struct{} // signaled when the next deadline may have moved earlier
	changed chan struct{} // closed by the next Start or Stop
	keys    func(ID) int
}

// item holds the deadlines of one lease.
type item struct {
	id         ID
	grantIndex uint64
	expiry     deadline
	checkpoint deadline // not queued if no checkpoint is due before the expiry
	// long is set if the TTL exceeds CheckpointInterval.
	long bool
	// inherited is set while the lease has been neither granted nor renewed in this term.
	inherited bool
}

func newItem(id ID) *item {
	i := &item{id: id}
	i.expiry.item, i.checkpoint.item = i, i
	return i
}

// Batch holds the expirations and checkpoints that are due.
type Batch struct {
	// Term is the Expirer's term.
	Term uint64
	// Expired lists the leases to revoke.
	Expired []ID
	// GrantIndexes holds the grant index of each lease in Expired.
	GrantIndexes []uint64
	// Checkpoints lists leases with their remaining TTLs and grant indexes.
	Checkpoints []Lease
}

// Empty reports whether nothing is due.
func (b Batch) Empty() bool { return len(b.Expired) == 0 && len(b.Checkpoints) == 0 }

// NewExpirer returns a stopped Expirer. keys must return the number of keys attached to a lease.
func NewExpirer(keys func(ID) int) *Expirer {
	return &Expirer{keys: keys, wake: make(chan struct{}, 1), changed: make(chan struct{})}
}

// Start begins tracking leases for a term, which must not be 0. It calls list to get the existing
// leases, and gives each its remaining TTL plus grace.
func (e *Expirer) Start(now time.Time, term uint64, grace time.Duration, list func() []Lease) {
	e.mu.Lock()
	e.term, e.starting, e.began = term, true, now
	e.items, e.pending = make(map[ID]*item), make(map[ID]bool)
	e.expiries, e.checkpoints = nil, nil
	e.mu.Unlock()
	// Granted and Revoked already take effect while list runs, so no lease is missed. A lease that
	// is revoked during that time may still be added below. That is harmless: when the lease
	// expires, the revocation finds that it no longer exists.
	leases := list()
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.term != term {
		return
	}
	e.starting = false
	e.notifyChanged()
	for _, l := range leases {
		if e.items[l.ID] == nil {
			i := newItem(l.ID)
			i.grantIndex, i.inherited = l.GrantIndex, true
			i.long = seconds(l.TTL) > CheckpointInterval
			e.items[l.ID] = i
			e.set(i, now, seconds(l.Left())+grace)
		}
	}
	wait.Signal(e.wake)
}

// Stop stops tracking leases. It is called when this member may no longer be the leader.
func (e *Expirer) Stop() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.stopLocked()
}

func (e *Expirer) stopLocked() {
	e.term, e.starting = 0, false
	e.items, e.pending = nil, nil
	e.expiries, e.checkpoints = nil, nil
	e.release()
	e.notifyChanged()
}

// Changed returns a channel that is closed by the next Start or Stop.
func (e *Expirer) Changed() <-chan struct{} {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.changed
}

func (e *Expirer) notifyChanged() {
	close(e.changed)
	e.changed = make(chan struct{})
}

// release unblocks the Renew callers that are waiting for the outcome of the proposed Batch.
func (e *Expirer) release() {
	if e.settled != nil {
		close(e.settled)
		e.settled = nil
	}
}

// Granted starts tracking a newly granted lease.
func (e *Expirer) Granted(now time.Time, l Lease) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.term == 0 {
		return
	}
	i := e.items[l.ID]
	if i == nil {
		i = newItem(l.ID)
		e.items[l.ID] = i
	}
	i.grantIndex, i.inherited = l.GrantIndex, false
	i.long = seconds(l.TTL) > CheckpointInterval
	delete(e.pending, l.ID) // the batch holds an earlier lease with this ID
	e.set(i, now, seconds(l.TTL))
	wait.Signal(e.wake)
}

// Revoked stops tracking a lease.
func (e *Expirer) Revoked(id ID) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.forget(id)
}

// Expired stops tracking a lease of the batch in flight, unless its ID has been granted again.
func (e *Expirer) Expired(id ID) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.pending[id] {
		e.forget(id)
	}
}

func (e *Expirer) forget(id ID) {
	if i := e.items[id]; i != nil {
		e.expiries.cancel(&i.expiry)
		e.checkpoints.cancel(&i.checkpoint)
		delete(e.items, id)
	}
	delete(e.pending, id) // the ID may be granted again before Settle
}

// Renew resets the lease's deadline to now plus its TTL. If the lease is in a batch whose outcome
// is unknown, Renew changes nothing and returns a channel instead. The caller should retry when
// that channel is closed.
func (e *Expirer) Renew(now time.Time, l Lease) (term uint64, pending <-chan struct{}, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.term == 0 || e.starting {
		return 0, nil, ErrNotLeader
	}
	i := e.items[l.ID]
	if i == nil {
		return 0, nil, ErrNotFound
	}
	if e.pending[l.ID] {
		return e.term, e.settled, nil
	}
	i.inherited = false
	e.set(i, now, seconds(l.TTL))
	return e.term, nil, nil
}

// Left returns the remaining time of a lease, or 0 if it has expired.
func (e *Expirer) Left(now time.Time, id ID) (left time.Duration, term uint64, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.term == 0 || e.starting {
		return 0, 0, ErrNotLeader
	}
	i := e.items[id]
	if i == nil {
		return 0, 0, ErrNotFound
	}
	return max(0, i.expiry.at.Sub(now)), e.term, nil
}

// Next returns the time until the next expiration or checkpoint, and whether there is one. Wake
// signals when that time may have become shorter.
func (e *Expirer) Next(now time.Time) (delay time.Duration, ok bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.expiries) == 0 { // a lease with a checkpoint also has an expiry
		return 0, false
	}
	delay = e.expiries[0].at.Sub(now)
	if len(e.checkpoints) > 0 {
		delay = min(delay, e.checkpoints[0].at.Sub(now))
	}
	return max(0, delay), true
}

// Wake returns a channel that is signaled when Next should be called again.
func (e *Expirer) Wake() <-chan struct{} { return e.wake }

// Take returns a bounded batch of the work that is due. Until Settle is called for the batch, its
// leases cannot be renewed, because a revocation could still be applied, and a checkpoint could
// still shorten the TTL that a new leader grants. Only one batch may be in flight at a time.
func (e *Expirer) Take(now time.Time) Batch {
	e.mu.Lock()
	defer e.mu.Unlock()
	b := Batch{Term: e.term}
	keys := 0
	for e.expiries.isDue(now) && len(b.Expired) < maxBatchLeases {
		i := e.expiries[0].item
		keys += e.keys(i.id)
		if len(b.Expired) > 0 && keys > maxBatchKeys {
			break
		}
		e.expiries.cancel(&i.expiry)
		e.checkpoints.cancel(&i.checkpoint)
		b.Expired = append(b.Expired, i.id)
		b.GrantIndexes = append(b.GrantIndexes, i.grantIndex)
		e.pending[i.id] = true
	}
	for e.checkpoints.isDue(now) && len(b.Checkpoints) < maxBatchLeases {
		i := e.checkpoints[0].item
		left := i.expiry.at.Sub(now)
		if left <= 0 { // the lease expires in a later batch
			e.checkpoints.cancel(&i.checkpoint)
			continue
		}
		b.Checkpoints = append(b.Checkpoints, Lease{
			ID: i.id, Remaining: int64((left + time.Second - 1) / time.Second),
			GrantIndex: i.grantIndex,
		})
		e.set(i, now, left)
		e.pending[i.id] = true
	}
	if !b.Empty() {
		e.settled = make(chan struct{})
	}
	slices.SortFunc(b.Checkpoints, func(x, y Lease) int { return cmp.Compare(x.ID, y.ID) })
	return b
}

// Settle records that the outcome of proposing b is known. If the batch was applied, Revoked has
// already been called for its expired leases. Any that remain become due again after retry. Settle
// must not be called while the outcome is unknown; until it is called, the leases can neither be
// renewed nor expire again.
func (e *Expirer) Settle(now time.Time, b Batch, retry time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.term == 0 || e.term != b.Term {
		return
	}
	for _, id := range b.Expired {
		if e.pending[id] {
			e.set(e.items[id], now, retry)
		}
	}
	clear(e.pending)
	e.release()
}

// set sets an item's deadlines relative to now, and updates its positions in the queues.
func (e *Expirer) set(i *item, now time.Time, left time.Duration) {
	e.expiries.schedule(&i.expiry, now.Add(left))
	interval := CheckpointInterval
	if i.inherited { // a lease that is being renewed needs no early checkpoint
		interval = min(interval, max(firstCheckpoint, now.Sub(e.began)))
	}
	if i.long && left > interval {
		e.checkpoints.schedule(&i.checkpoint, now.Add(interval))
	} else {
		e.checkpoints.cancel(&i.checkpoint)
	}
}

// maxSeconds keeps a TTL within the range of time.Duration. It is about 285 years.
const maxSeconds = MaxTTL

func seconds(n int64) time.Duration { return time.Duration(min(n, maxSeconds)) * time.Second }
