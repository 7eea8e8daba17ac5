package migration

import (
	"fmt"
	"math"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

// restart describes etcd's WAL as the member found it (invariant R39). Package driver explains the
// replayed and the unconfirmed entries.
type restart struct {
	committed, last group.Index
	lastTerm        group.Term
	replayed        chan struct{}
}

// Replayed is like replica.Member.Replayed, but is also closed when the member stops.
func (m *Follower) Replayed() <-chan struct{} { return m.restart.replayed }

// endReplay closes the channel of Replayed. Only the goroutine of run may call it.
func (m *Follower) endReplay() {
	if !wait.IsClosed(m.restart.replayed) {
		close(m.restart.replayed)
	}
}

// unconfirmed returns the first of the entries that replica.Status.Unconfirmed counts, and their
// number.
func (m *Follower) unconfirmed() (first group.Index, count int) {
	pos := m.cfg.Store.Position()
	first = pos.Index + 1
	if pos.Term > m.restart.lastTerm || first > m.restart.last {
		return first, 0
	}
	return first, int(m.restart.last-first) + 1
}

// VisitUnconfirmed is like replica.Member.VisitUnconfirmed. The entries are in etcd's format.
func (m *Follower) VisitUnconfirmed(visit func(*raftpb.Entry)) error {
	first, count := m.unconfirmed()
	for at := uint64(first); at < uint64(first)+uint64(count); at++ {
		entries, err := m.wal.Entries(at, at+1, math.MaxUint64)
		if err != nil {
			return fmt.Errorf("failed to read entry %d of etcd's WAL: %w", at, err)
		}
		visit(entries[0])
	}
	return nil
}
