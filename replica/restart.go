package replica

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// Replayed returns a channel that is closed once the member has applied the entries that it knew to
// be committed before its restart. That needs no leader. Until then, the state machine can be older
// than a state that it has already served, so wait for the channel before you serve stale reads.
//
// The channel is also closed if a core.Repairable state machine fails. It stays open if the member
// stops first.
func (m *Member) Replayed() <-chan struct{} { return m.driver.Replayed() }

// VisitUnconfirmed calls visit for each entry that Status.Unconfirmed counts, in order. visit must
// not modify the entry. The error wraps raft.ErrCompacted if a snapshot is replacing the entries.
func (m *Member) VisitUnconfirmed(visit func(*raftpb.Entry)) error {
	const readBytes = 4 << 20
	first, last := m.driver.Unconfirmed()
	for at := uint64(first); at <= uint64(last); {
		// A new leader may replace the entries with fewer in the meantime.
		end, err := m.log.LastIndex()
		if err != nil {
			return err
		}
		end = min(end, uint64(last))
		if at > end {
			return nil
		}
		entries, err := m.log.Entries(at, end+1, readBytes)
		if errors.Is(err, raft.ErrUnavailable) {
			continue
		}
		if err != nil {
			return fmt.Errorf("failed to read Raft log from index %d: %w", at, err)
		}
		for _, e := range entries {
			visit(e)
		}
		at += uint64(len(entries))
	}
	return nil
}

func (m *Member) countUnconfirmed() int {
	first, last := m.driver.Unconfirmed()
	if first > last {
		return 0
	}
	return int(last-first) + 1
}
