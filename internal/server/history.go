package server

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// histories reports the member's history, and the peers that have another one. Package replica
// detects those. It is safe for concurrent use.
type histories struct {
	replica *atomic.Pointer[replica.Member] // Server.replica

	mu sync.Mutex
	// disputes holds the time at which each peer last claimed that this member has another disk.
	// That reveals a separate installation even if its data predates histories.
	disputes map[group.MemberID]time.Time
}

// Own returns the member's history, or nil if it has none yet.
func (h *histories) Own() *history.History {
	m := h.replica.Load()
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
func (h *histories) Compare(id group.MemberID, theirs *history.History) {
	if m := h.replica.Load(); m != nil && theirs != nil {
		_, _ = m.CheckHistory(id, theirs.Encode())
	}
}

// dispute records a peer's claim that this member has another disk. It reports whether that claim
// is new.
func (h *histories) dispute(by group.MemberID) (first bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.disputes == nil {
		h.disputes = make(map[group.MemberID]time.Time)
	}
	first = time.Since(h.disputes[by]) > history.ConflictTimeout
	h.disputes[by] = time.Now()
	return first
}

// conflicts returns the peers that have another history, sorted by ID.
func (h *histories) conflicts(table store.MemberTable) (all []memberspb.Conflict) {
	found := make(map[group.MemberID][]byte)
	h.mu.Lock()
	for id, at := range h.disputes {
		if time.Since(at) <= history.ConflictTimeout {
			found[id] = nil
		}
	}
	h.mu.Unlock()
	if m := h.replica.Load(); m != nil {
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

// addHistoryStatus attaches the history to a status response. A conflict is not among etcd's
// errors, because installers would take a member that serves for unhealthy.
func (s *Server) addHistoryStatus(resp *pb.StatusResponse) {
	if m := s.replica.Load(); m != nil {
		memberspb.SetHistory(resp, memberspb.History{
			Encoded: m.History(), Keys: s.store.Keys(),
			Conflicts: s.histories.conflicts(s.store.MemberTable()),
		})
	}
}

// disputesDisk handles a peer's claim that this member has lost its data directory. A member whose
// log has entries got them from a cluster that accepted its disk. The peer then belongs to another
// cluster, and must not stop this member (invariant R63). disputesDisk reports whether that is so.
//
// The entries of a sole member prove nothing: the first member of a cluster that has grown elects
// itself as soon as it starts with an empty directory.
func (h *handshaker) disputesDisk(by group.MemberID) bool {
	if own := h.histories.Own(); own == nil || !own.HasEntries() || len(h.store.Members()) < 2 {
		return false
	}
	if h.histories.dispute(by) {
		h.cfg.Logger.Error("a peer belongs to another installation with the same flags; not "+
			"replicating to or from it. Both members keep their data: decide which to use with "+
			"\"kvorum conflict\"", "peer", by.String())
	}
	return true
}

// checkNotCopy keeps a copy of a running member's data directory from taking over that member's
// identity (invariant R64). A member that starts at a new address first queries its old one.
func (s *Server) checkNotCopy() error {
	own, _ := s.store.MemberTable().Lookup(s.id)
	client := bootstrap.PeerClient{TLS: s.cfg.PeerTLS, Dialer: s.cfg.PeerDialer}
	for _, u := range own.PeerURLs {
		if slices.Contains(s.cfg.InitialCluster[s.cfg.Name], u) ||
			slices.Contains(s.cfg.ListenPeerURLs, u) || !s.cfg.InitialClusterSet {
			continue
		}
		p, err := client.Position(context.Background(), bootstrap.Address{URL: u})
		if err == nil && p.Cluster == s.cluster && p.Member == uint64(s.id) {
			return s.dir.MarkCopy(u)
		}
	}
	return s.dir.CheckNotCopy()
}
