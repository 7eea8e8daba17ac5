package handshake

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// Histories reports the member's history, and the peers that have another one. Package replica
// detects those. It is safe for concurrent use.
type Histories struct {
	// Replica returns nil until the replica is open.
	Replica func() *replica.Member

	mu sync.Mutex
	// disputes holds the time at which each peer last claimed that this member has another disk.
	// That reveals a separate installation even if its data predates histories.
	disputes map[group.MemberID]time.Time
}

// Own returns the member's history, or nil if it has none yet.
func (h *Histories) Own() *history.History {
	m := h.Replica()
	if m == nil {
		return nil
	}
	own, err := history.Decode(m.History())
	if err != nil {
		return nil
	}
	return &own
}

// Compare records a conflict if a process at a member's address has another history.
func (h *Histories) Compare(id group.MemberID, theirs *history.History) {
	if m := h.Replica(); m != nil && theirs != nil {
		_, _ = m.CheckHistory(id, theirs.Encode())
	}
}

// dispute records a peer's claim that this member has another disk. It reports whether that claim
// is new.
func (h *Histories) dispute(by group.MemberID) (first bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.disputes == nil {
		h.disputes = make(map[group.MemberID]time.Time)
	}
	first = time.Since(h.disputes[by]) > history.ConflictTimeout
	h.disputes[by] = time.Now()
	return first
}

// Conflicts returns the peers that have another history, sorted by ID.
func (h *Histories) Conflicts(table store.MemberTable) (all []memberspb.Conflict) {
	found := make(map[group.MemberID][]byte)
	h.mu.Lock()
	for id, at := range h.disputes {
		if time.Since(at) <= history.ConflictTimeout {
			found[id] = nil
		}
	}
	h.mu.Unlock()
	if m := h.Replica(); m != nil {
		for _, c := range m.Conflicts() {
			found[c.Peer] = c.History
		}
	}
	for _, id := range slices.Sorted(maps.Keys(found)) {
		m, _ := table.Lookup(id)
		all = append(all, memberspb.Conflict{
			ID: id.String(), Name: cmp.Or(m.Name, id.String()), Encoded: found[id],
		})
	}
	return all
}
