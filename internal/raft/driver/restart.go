package driver

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// A crash takes the state machine back to its last flush, but clients have seen later entries. The
// member must not serve an older state than that, even if no leader appears (invariant R39):
//
//	... flushed ][------ replayed ------][-- unconfirmed --]
//	                           committed ^            last ^
//
// Each append stores the commit index, so the member replays up to it without a leader. The commit
// of the last entries is stored only later, because a sync for that would double the cost of a
// write. Those entries may have been served, or may never be committed. Unconfirmed reports them,
// and they are not applied until a leader commits them.

// restart describes the Raft log as the member found it. It does not change.
type restart struct {
	committed group.Index   // the commit index that history.Recover has accepted
	last      history.Point // the last entry
	replayed  chan struct{} // see Replayed
}

// discardUnprovenCommit lowers the log's commit index to the one that history.Recover has accepted.
// The next boot would otherwise take the index of an old release for one that this boot has stored.
func discardUnprovenCommit(log Log, proven group.Index) error {
	stored := log.HardState()
	if stored.GetCommit() <= uint64(proven) {
		return nil
	}
	hard := &raftpb.HardState{
		Term: new(stored.GetTerm()), Vote: new(stored.GetVote()), Commit: new(uint64(proven)),
	}
	if err := log.Append(raftlog.Batch{HardState: hard, Sync: true}); err != nil {
		return fmt.Errorf("%w: append to the Raft log: %w", core.ErrBroken, err)
	}
	return nil
}

// Replayed returns a channel that is closed once the member has applied the entries that it knew to
// be committed before its restart, or cannot apply them until its state is repaired.
func (m *Member) Replayed() <-chan struct{} { return m.restart.replayed }

// LastAtStart returns the index of the last entry that the member found in its Raft log.
func (m *Member) LastAtStart() group.Index { return m.restart.last.Index }

// signalReplayed closes the channel of Replayed when that is due, and then makes a sole voter
// campaign. Only New and the loop may call it.
func (m *Member) signalReplayed() {
	if wait.IsClosed(m.restart.replayed) {
		return
	}
	pos := m.applier.Position()
	// A suspended member cannot replay. Its owner must stop waiting, so that it can start a repair.
	if pos.Index < m.restart.committed && !m.isSuspended() {
		return
	}
	close(m.restart.replayed)
	// The only voter need not wait for an election timeout. It waits for the replay, because Raft
	// does not campaign while a committed configuration change is not applied.
	c := pos.Config
	onlyVoter := len(c.Voters) == 1 && c.IsVoter(m.cfg.ID) && len(c.VotersOutgoing) == 0
	if onlyVoter {
		m.Inbox.put(Item{event: core.Campaign{}})
	}
}

// Unconfirmed returns the range of the entries from before the restart that this member may have
// applied then, but has not applied again. It includes committed entries that a failed replay has
// left out. The range is empty if first exceeds last.
func (m *Member) Unconfirmed() (first, last group.Index) {
	pos := m.applier.Position()
	// Once an entry of a later term is committed, no further entry of an earlier term can be.
	if pos.Term > m.restart.last.Term {
		return 1, 0 // an empty range
	}
	return pos.Index + 1, m.restart.last.Index
}
