package replica

import (
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// unsyncedLog is the log of a member with Config.UnsafeNoSync. It omits the sync of ordinary
// entries while the member is alone.
type unsyncedLog struct {
	*raftlog.Log
	member *Member
	// lastChange is an index above which the log has no configuration change.
	lastChange atomic.Uint64
	term, vote uint64 // as last written; only Append uses them
}

func newUnsyncedLog(m *Member) (*unsyncedLog, error) {
	hard := m.log.HardState()
	l := &unsyncedLog{Log: m.log, member: m, term: hard.GetTerm(), vote: hard.GetVote()}
	last, err := m.log.LastIndex()
	l.lastChange.Store(last)
	return l, err
}

// Append implements core.Log.
func (l *unsyncedLog) Append(batches ...raftlog.Batch) error {
	mustSync := false
	for _, b := range batches {
		// A member that lost its term would lead it again, with other entries at the same indexes.
		if h := b.HardState; h != nil && (h.GetTerm() != l.term || h.GetVote() != l.vote) {
			l.term, l.vote = h.GetTerm(), h.GetVote()
			mustSync = true
		}
		mustSync = mustSync || b.Snapshot != nil
		for _, e := range b.Entries {
			if e.GetType() != raftpb.EntryNormal {
				l.lastChange.Store(e.GetIndex())
			}
		}
	}
	if !mustSync && l.isAlone() {
		for i := range batches {
			batches[i].Sync = false
		}
	}
	return l.Log.Append(batches...)
}

// isAlone reports whether no other member can receive the entries that are appended now.
func (l *unsyncedLog) isAlone() bool {
	if l.member.driver == nil { // the member is still being opened
		return false
	}
	at := l.member.driver.Position()
	// A change that is in the log may add a member at any moment. Its own sync covers all earlier
	// entries, and the later ones are synced too until its outcome is known.
	isChanging := uint64(at.Index) < l.lastChange.Load()
	return !isChanging && isOnlyMember(at.Config, l.member.cfg.ID)
}

func isOnlyMember(c group.Configuration, id MemberID) bool {
	// A witness requires two voters.
	return len(c.Voters) == 1 && c.Voters[0] == id && len(c.Learners) == 0 && !c.IsJoint()
}

// SkipsSyncs reports whether Config.UnsafeNoSync is in effect.
func (m *Member) SkipsSyncs() bool { return m.unsynced != nil && m.unsynced.isAlone() }

// SyncLog makes all applied entries durable in the log. Without Config.UnsafeNoSync, they already
// are. After an error, the next write stops the member.
func (m *Member) SyncLog() error {
	if m.unsynced == nil {
		return nil
	}
	return m.log.SyncWritten()
}
