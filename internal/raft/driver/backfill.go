package driver

import (
	"errors"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// Raft relies on every quorum having all committed entries. Disks that were restored from images of
// different ages break that, and an election among the older ones forks the history. Invariant R61
// prevents such an election once the newest copy is known. This file adds what that rule needs:
//
//   - The newest copy may still be starting. If the voters' logs differ in committed entries, the
//     first election after a start waits a limited time for all members.
//   - The newest copy may be a learner's, which can never be elected. The voters then fetch its
//     committed entries. To Raft, this backfill is a delayed message from a former leader.

const (
	// gatherTimeouts is the number of election timeouts that the first election waits for a member.
	gatherTimeouts = 10
	// backfillTimeouts is the number of election timeouts without a leader before a backfill. The
	// role of the source is no criterion, because the missing entries may have changed it.
	backfillTimeouts = 4
)

// backfillState is a voter's progress toward an election with all committed entries.
type backfillState struct {
	gathered    bool // the first election no longer waits
	gatherTicks int
	// above is the index in the last request, and retryTicks the time until it is repeated.
	above      group.Index
	retryTicks int
}

// awaitedMember returns a member for which the first election of this boot waits, or 0.
func (l *Loop) awaitedMember() group.MemberID {
	b := &l.histories.backfill
	b.gathered = b.gathered || !l.Leaderless() ||
		b.gatherTicks >= gatherTimeouts*l.cfg.ElectionTicks
	if b.gathered {
		return 0
	}
	if s := l.history.Survey(l.applier.Position().Config); s.Lagging {
		return s.Silent
	}
	return 0
}

func (l *Loop) tickBackfill() {
	b, config := &l.histories.backfill, l.applier.Position().Config
	if !config.IsVoter(l.cfg.ID) {
		b.gathered = true
		return
	}
	if id := l.awaitedMember(); id != 0 {
		if b.gatherTicks++; b.gatherTicks == l.cfg.ElectionTicks {
			l.cfg.Logger.Info("delaying the first election for a member that may have newer data",
				"peer", id.String(), "max-election-timeouts", gatherTimeouts)
		}
		return
	}
	if l.histories.missingTicks < backfillTimeouts*l.cfg.ElectionTicks {
		b.above = 0
		return
	}
	from, above := l.history.Survey(config).Source, l.history.History().Committed
	if b.retryTicks--; from == 0 || above == b.above && b.retryTicks > 0 {
		return
	}
	if b.above == 0 {
		l.cfg.Logger.Info("no leader was elected; fetching committed entries from a peer",
			"peer", from.String(), "index", l.histories.reported.Index)
	}
	b.above, b.retryTicks = above, l.cfg.ElectionTicks
	l.cfg.Env.Send(from, []*raftpb.Message{
		history.BackfillRequest(l.cfg.ID, from, l.core.Status().Term, above),
	})
}

// serveBackfill responds with committed entries, or with a snapshot if they have been truncated.
func (l *Loop) serveBackfill(to group.MemberID, request *raftpb.Message) {
	// The log of a forced new cluster does not reproduce its state on the members that it has left.
	if !l.applier.Position().Config.Contains(to) {
		return
	}
	above, committed := request.GetRejectHint(), uint64(l.history.History().Committed)
	if above >= committed || l.writing > 0 { // a pending write may replace entries in the log
		return
	}
	// The receiver adopts this term, and then ignores the earlier leaders that lack these entries.
	m := &raftpb.Message{
		Type: raftpb.MsgApp.Enum(), From: new(uint64(l.cfg.ID)), To: new(uint64(to)),
		Term: new(max(request.GetTerm(), uint64(l.core.Status().Term))), Reject: new(true),
	}
	term, err := l.cfg.Log.Term(above)
	if err == nil {
		m.Entries, err = l.cfg.Log.Entries(above+1, committed+1, core.DefaultAppendBytes)
	}
	switch {
	case err == nil:
		m.Index, m.LogTerm, m.Commit = &above, &term, &committed
		l.cfg.Env.Send(to, []*raftpb.Message{m})
	case !errors.Is(err, raft.ErrCompacted):
		l.cfg.Logger.Warn("failed to read entries for a voter", "to", to.String(), "error", err)
	case !l.sends.isSending(to):
		pos := l.applier.Position()
		m.Type = raftpb.MsgSnap.Enum()
		m.Snapshot = &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
			Index: new(uint64(pos.Index)), Term: new(uint64(pos.Term)),
			ConfState: pos.Config.ConfState(),
		}}
		l.sends.begin(to, pos.Index)
		l.cfg.Env.SendSnapshot(to, m, l.cfg.StateMachine.View)
	}
}

// isSending reports whether a transfer to a member is in progress.
func (s *snapshotSends) isSending(to group.MemberID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.to[to].sending
}

// forRaft returns the messages that deliver m. Raft takes the sender of a backfill for its leader,
// and would forward requests to it and deny votes.
func forRaft(m *raftpb.Message) []*raftpb.Message {
	if !history.IsBackfill(m) {
		return []*raftpb.Message{m}
	}
	return []*raftpb.Message{m, {Type: raftpb.MsgForgetLeader.Enum()}}
}
