package lessor

import (
	"errors"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// State is what a Tracker reads from its member. Its methods are safe for concurrent use.
type State interface {
	LookUpLease(lease.ID) (lease.Lease, bool)
	LeaseKeyCount(lease.ID) int
	// Applied returns an index that the results of later calls include.
	Applied() group.Index
	Leadership() core.Status
	Now() time.Time
}

// Tracker decides how the leader responds to keep-alives. It never blocks and has no goroutines, so
// that the simulator can run it. It implements lease.Observer and is safe for concurrent use.
//
// A keep-alive calls BeginRenewal, obtains a read index, and calls EndRenewal. The read index
// confirms that this member was still the leader after the deadline was reset. Any new leader then
// starts its timer later, and cannot expire the lease early (invariant R20).
//
// A linearizable read would also wait until the index is applied, which depends on the leader's
// disk. A keep-alive does so only if the entries in between can change the response: if they may
// grant the lease, or revoke it. Expirations and checkpoints come from this leader's own Expirer.
type Tracker struct {
	state State
	// Expirer holds the deadlines while the member is the leader.
	Expirer *lease.Expirer

	mu sync.Mutex
	// revoking holds, for each lease, the last entry of term that requests its revocation. order
	// lists those entries from the oldest, so that applied ones can be removed.
	term     uint64
	revoking map[lease.ID]group.Index
	order    []revocation
}

type revocation struct {
	id    lease.ID
	index group.Index
}

// NewTracker returns a Tracker whose Expirer is stopped.
func NewTracker(state State) *Tracker {
	return &Tracker{state: state, Expirer: lease.NewExpirer(state.LeaseKeyCount)}
}

// Granted implements lease.Observer.
func (t *Tracker) Granted(l lease.Lease) { t.Expirer.Granted(t.state.Now(), l) }

// Revoked implements lease.Observer.
func (t *Tracker) Revoked(id lease.ID) { t.Expirer.Revoked(id) }

// Appended records the revocations among the entries that this member appends as the leader. The
// entries of earlier terms are applied before the Expirer starts.
func (t *Tracker) Appended(entries []*raftpb.Entry) {
	for _, e := range entries {
		if e.GetType() != raftpb.EntryNormal || len(e.GetData()) == 0 {
			continue
		}
		batch, _ := group.DecodeBatch(e.GetData()) // the applier stops at an invalid batch
		for _, c := range batch.Commands {
			if id, ok := command.RevokedLease(c); ok {
				t.addRevocation(e.GetTerm(), revocation{id, group.Index(e.GetIndex())})
			}
		}
	}
}

func (t *Tracker) addRevocation(term uint64, r revocation) {
	applied := t.state.Applied()
	t.mu.Lock()
	defer t.mu.Unlock()
	if term != t.term {
		t.term, t.revoking, t.order = term, make(map[lease.ID]group.Index), nil
	}
	for ; len(t.order) > 0 && t.order[0].index <= applied; t.order = t.order[1:] {
		if old := t.order[0]; t.revoking[old.id] == old.index {
			delete(t.revoking, old.id)
		}
	}
	t.revoking[r.id], t.order = r.index, append(t.order, r)
}

// lastRevocation returns the last entry of term that requests the revocation of a lease. It may
// return 0 instead if that entry has been applied.
func (t *Tracker) lastRevocation(term uint64, id lease.ID) group.Index {
	t.mu.Lock()
	defer t.mu.Unlock()
	if term != t.term {
		return 0
	}
	return t.revoking[id]
}

// Renewal is a keep-alive between BeginRenewal and EndRenewal.
type Renewal struct {
	id   lease.ID
	term uint64 // term in which the deadline was reset; 0 on failure
	gone bool   // the lease did not exist
	// deciding, if not nil, is closed when a pending expiration of the lease has been decided.
	// checkpoint is set if a new leader would grant less than the full TTL.
	deciding   <-chan struct{}
	checkpoint bool
	err        error
}

// Blocked reports whether the renewal failed or must wait for an expiration or checkpoint.
func (r Renewal) Blocked() bool { return r.err != nil || r.deciding != nil || r.checkpoint }

// BeginRenewal resets a lease's deadline.
func (t *Tracker) BeginRenewal(id lease.ID) Renewal {
	r := Renewal{id: id}
	found, ok := t.state.LookUpLease(id)
	if !ok {
		r.gone = true
		return r
	}
	r.term, r.deciding, r.err = t.Expirer.Renew(t.state.Now(), found)
	if errors.Is(r.err, lease.ErrNotFound) { // revoked since the lookup
		r.gone, r.err = true, nil
	}
	r.checkpoint = found.Remaining != 0
	return r
}

// EndRenewal returns the renewed TTL, or 0 if the lease does not exist. readIndex must have been
// requested after BeginRenewal. If ok is false, the keep-alive must start over, and wait until its
// read index is applied.
func (t *Tracker) EndRenewal(r Renewal, readIndex group.Index) (ttl int64, ok bool) {
	revocation := t.lastRevocation(r.term, r.id)
	applied := t.state.Applied()
	found, exists := t.state.LookUpLease(r.id)
	switch {
	case !exists: // another member may have applied and acknowledged the grant already
		return 0, applied >= readIndex
	case r.gone, r.Blocked(), !t.leads(r.term), found.Remaining != 0: // checkpointed concurrently
		return 0, false
	case revocation > applied && applied < readIndex:
		return 0, false
	}
	// If the read index took longer than the TTL, the lease may be expiring.
	left, _, err := t.Expirer.Left(t.state.Now(), r.id)
	if err != nil || left == 0 {
		return 0, false
	}
	return found.TTL, true
}

// leads reports whether this member considers itself the leader of term.
func (t *Tracker) leads(term uint64) bool {
	now := t.state.Leadership()
	return now.Role == core.Leader && uint64(now.Term) == term
}
