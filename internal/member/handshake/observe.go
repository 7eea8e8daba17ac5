package handshake

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/replica/group"
)

// Observe reports why members do not connect although the network works.
func (h *Handshaker) Observe() (all []health.Observation) {
	for _, id := range h.foreign.recent() {
		if _, listed := h.Local.MemberTable().Lookup(id); listed && !h.Local.Connected(id) {
			all = append(all, health.Observation{Code: health.ForeignPeer, Subject: id.String()})
		}
	}
	if names := h.outdatedPeers(); len(names) > 0 && !h.Local.HasLeader() {
		return append(all, health.Observation{
			Code: health.Waiting,
			Detail: "the release of " + strings.Join(names, ", ") + " is too old for this " +
				"member: roll back this member, and " + outdatedRemedy,
		})
	}
	if names := h.mismatchedPeers(); len(names) > 0 && !h.Local.HasLeader() {
		return append(all, health.Observation{
			Code: health.Waiting,
			Detail: "it was bootstrapped with different data than " + strings.Join(names, ", ") +
				": decide which restore point is correct, restore it on each member that " +
				"differs, and start all members; no recovery is needed",
		})
	}
	if remedy := h.remedyForAwaited(); remedy != "" && !h.Local.HasLeader() {
		all = append(all, health.Observation{
			Code:   health.Waiting,
			Detail: "the first election is delayed for the other initial members: " + remedy,
		})
	}
	return all
}

// remedyForAwaited returns how to make the awaited initial members connect, or "" if all have.
func (h *Handshaker) remedyForAwaited() string {
	var missing, running []string
	for _, m := range h.startup.awaited() {
		if name := cmp.Or(m.Name, m.ID.String()); h.Local.Connected(m.ID) {
			running = append(running, name)
		} else {
			missing = append(missing, name)
		}
	}
	switch {
	case missing != nil:
		return "restore or start " + strings.Join(missing, ", ") + ", or check the network to " +
			"those that are running"
	case running != nil: // this member reaches them
		return "allow connections from " + strings.Join(running, ", ") + " to its peer port"
	}
	return ""
}

// mismatchedPeers returns the names of the peers with another initial state. Once the cluster has
// run, it returns nil, because a restore would discard writes.
func (h *Handshaker) mismatchedPeers() (names []string) {
	for _, m := range h.Local.MemberTable().Rows {
		if _, differs := h.mismatched.Load(m.ID); !differs {
			continue
		}
		if own, known := h.currentInitialState(); known && !own.running {
			names = append(names, cmp.Or(m.Name, m.ID.String()))
		}
	}
	slices.Sort(names)
	return names
}

// foreignPeers tracks the peers at whose address a member of another cluster responds. It is safe
// for concurrent use.
type foreignPeers struct {
	mu       sync.Mutex
	rejected map[group.MemberID]time.Time
}

// record examines a peer's rejection. The protocol identifies this cause only by its text.
func (f *foreignPeers) record(by group.MemberID, rejection error) {
	if !strings.Contains(rejection.Error(), "cluster ID mismatch") {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.rejected == nil {
		f.rejected = make(map[group.MemberID]time.Time)
	}
	f.rejected[by] = time.Now()
}

func (f *foreignPeers) recent() []group.MemberID {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.rejected, func(_ group.MemberID, at time.Time) bool {
		return time.Since(at) > history.ConflictTimeout
	})
	return slices.Sorted(maps.Keys(f.rejected))
}
