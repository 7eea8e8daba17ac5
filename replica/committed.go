package replica

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
)

// The methods in this file implement archive.Member.

// Committed returns about mostBytes of locally applied entries starting at first. It returns at
// least one entry, or none if first has not been applied. The caller must not modify the entries.
// The error wraps raft.ErrCompacted if first is no longer in the log.
func (m *Member) Committed(first Index, mostBytes uint64) ([]*raftpb.Entry, error) {
	applied := m.driver.Position().Index
	if first > applied {
		return nil, nil
	}
	// An archive with entries that the member has lost would conflict with its later history.
	if err := m.SyncLog(); err != nil {
		return nil, err
	}
	entries, err := m.log.Entries(uint64(first), uint64(applied)+1, mostBytes)
	if err != nil {
		return nil, fmt.Errorf("failed to read Raft log from index %d: %w", first, err)
	}
	return entries, nil
}

// Applied returns the index of the last entry applied on this member.
func (m *Member) Applied() Index { return m.driver.Position().Index }

// KeepLog retains the entries from first on, up to Limits.LogArchiveBytes. Zero releases them.
func (m *Member) KeepLog(first Index) { m.driver.KeepLog(first) }

// View opens a snapshot of the current state. The caller must close it.
func (m *Member) View() (group.View, error) {
	view, err := m.cfg.StateMachine.View()
	if err != nil {
		return nil, err
	}
	if err := m.SyncLog(); err != nil { // as in Committed
		return nil, errors.Join(err, view.Close())
	}
	return view, nil
}
