package history

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
)

// Survey compares the members of a group that has no leader. If their disks were restored from
// images of different ages, any one of them can have committed entries that all others lack.
type Survey struct {
	// Lagging is set if a voter lacks an entry that is known to be committed.
	Lagging bool
	// Silent is a member that has not been heard from in this boot, or 0.
	Silent group.MemberID
	// Source has committed the newest entry, or is 0. Of several, it was heard from last.
	Source group.MemberID
}

// Survey compares this member, which must be a voter, with its peers as they were last heard from.
func (t *Tracker) Survey(config group.Configuration) (s Survey) {
	newest, missing, _ := t.NewestCommitted()
	t.mu.Lock()
	defer t.mu.Unlock()
	s.Lagging = missing
	for _, id := range config.Members() {
		switch p := t.peers[id]; {
		case id == t.cfg.Self:
		case p == nil || p.heard == 0:
			s.Silent = id
		case p.last == (Point{}): // it has no data, or another history
		case p.last.Before(newest):
			s.Lagging = s.Lagging || config.IsVoter(id)
		case p.committed == newest && (s.Source == 0 || p.heard > t.peers[s.Source].heard):
			s.Source = id
		}
	}
	return s
}

// IsBackfill reports whether m is an append or a snapshot from a member that is not the leader.
// Raft never sets Reject in these messages. They are sent only on request.
func IsBackfill(m *raftpb.Message) bool {
	return m.GetReject() && (m.GetType() == raftpb.MsgApp || m.GetType() == raftpb.MsgSnap)
}

// BackfillRequest returns a request for the committed entries above an index.
func BackfillRequest(from, to group.MemberID, term group.Term, above group.Index) *raftpb.Message {
	return &raftpb.Message{
		Type: hello.Enum(), From: new(uint64(from)), To: new(uint64(to)), Term: new(uint64(term)),
		Reject: new(true), RejectHint: new(uint64(above)),
	}
}

// IsBackfillRequest reports whether m is a result of BackfillRequest.
func IsBackfillRequest(m *raftpb.Message) bool { return m.GetType() == hello && m.GetReject() }
