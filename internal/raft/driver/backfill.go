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
	gathered    bool // the first election no longer waits; this is permanent
	gatherTicks int  // ticks for which the first election has waited

	// requested is set once a backfill request has been sent during the current lack of a leader.
	// The fields below are meaningful only then.
	requested  bool
	above      group.Index // the last request was for the entries above this index
	retryTicks int         // ticks until that request is repeated
}

// endGatherIfDue permanently ends the wait of the first election, if a leader is known or the time
// is up.
func (l *Loop) endGatherIfDue() {
	b := &l.backfill
	timedOut := b.gatherTicks >= gatherTimeouts*l.cfg.ElectionTicks
	if timedOut || !l.Leaderless() {
		b.gathered = true
	}
}

// awaitedMember returns a member for which the first election of this boot waits, or 0.
func (l *Loop) awaitedMember() group.MemberID {
	if l.backfill.gathered {
		return 0
	}
	// Logs that agree give no reason to suspect a restored disk, so a normal start does not wait.
	survey := l.history.Survey(l.applier.Position().Config)
	if !survey.Lagging {
		return 0
	}
	return survey.Silent
}

// tickBackfill times the wait of the first election, and then requests missing entries.
func (l *Loop) tickBackfill() {
	b := &l.backfill
	config := l.applier.Position().Config
	if !config.IsVoter(l.cfg.ID) {
		b.gathered = true
		return
	}
	l.endGatherIfDue()
	if id := l.awaitedMember(); id != 0 {
		b.gatherTicks++
		if b.gatherTicks == l.cfg.ElectionTicks {
			l.cfg.Logger.Info("delaying the first election for a member that may have newer data",
				"peer", id.String(), "max-election-timeouts", gatherTimeouts)
		}
		return
	}
	if l.commitReport.missingTicks < backfillTimeouts*l.cfg.ElectionTicks {
		b.requested = false
		return
	}
	l.requestBackfill(config)
}

// requestBackfill requests the entries above the local commit index, unless no peer can provide
// them or a response is still awaited. It is called once per tick.
func (l *Loop) requestBackfill(config group.Configuration) {
	b := &l.backfill
	from := l.history.Survey(config).Source
	above := l.history.History().Committed
	b.retryTicks--
	// A response advances the commit index, and the next request then follows at once.
	awaitsResponse := b.requested && above == b.above && b.retryTicks > 0
	if from == 0 || awaitsResponse {
		return
	}
	if !b.requested {
		l.cfg.Logger.Info("no leader was elected; fetching committed entries from a peer",
			"peer", from.String(), "index", l.commitReport.last.Index)
	}
	b.requested = true
	b.above = above
	b.retryTicks = l.cfg.ElectionTicks
	l.cfg.Env.Send(from, []*raftpb.Message{
		history.BackfillRequest(l.cfg.ID, from, l.core.Status().Term, above),
	})
}

// serveBackfill responds with committed entries, or with a snapshot if they have been truncated.
func (l *Loop) serveBackfill(to group.MemberID, request *raftpb.Message) {
	// A forced new cluster replaces its configuration at an entry that looks empty to other
	// members. A former member that fetched this log would keep the old configuration, and its
	// state would diverge. Only current members are therefore served.
	if !l.applier.Position().Config.Contains(to) {
		return
	}
	above := request.GetRejectHint() // see history.BackfillRequest
	committed := uint64(l.history.History().Committed)
	if above >= committed {
		return // the requester already has every entry that this member could send
	}
	if l.pendingAppends > 0 {
		return // a pending write may replace entries in the log; the requester will retry
	}
	// The receiver adopts this term, and then ignores the earlier leaders that lack these entries.
	// Reject marks the message as a backfill.
	m := &raftpb.Message{
		Type: raftpb.MsgApp.Enum(), From: new(uint64(l.cfg.ID)), To: new(uint64(to)),
		Term: new(max(request.GetTerm(), uint64(l.core.Status().Term))), Reject: new(true),
	}
	term, entries, err := l.readBackfill(above, committed)
	switch {
	case errors.Is(err, raft.ErrCompacted):
		l.sendBackfillSnapshot(to, m)
	case err != nil:
		l.cfg.Logger.Warn("failed to read entries for a voter", "to", to.String(), "error", err)
	default:
		m.Index = &above
		m.LogTerm = &term
		m.Entries = entries
		m.Commit = &committed
		l.cfg.Env.Send(to, []*raftpb.Message{m})
	}
}

// readBackfill returns the term of the entry at index above, and as many of the following entries
// up to committed as fit into one message.
func (l *Loop) readBackfill(above, committed uint64) (uint64, []*raftpb.Entry, error) {
	term, err := l.cfg.Log.Term(above)
	if err != nil {
		return 0, nil, err
	}
	entries, err := l.cfg.Log.Entries(above+1, committed+1, core.DefaultAppendBytes)
	return term, entries, err
}

// sendBackfillSnapshot turns the backfill message m into a MsgSnap, and starts its transfer.
func (l *Loop) sendBackfillSnapshot(to group.MemberID, m *raftpb.Message) {
	if l.sends.isSending(to) {
		return // a repeated request must not start a second transfer
	}
	pos := l.applier.Position()
	m.Type = raftpb.MsgSnap.Enum()
	m.Snapshot = &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
		Index: new(uint64(pos.Index)), Term: new(uint64(pos.Term)),
		ConfState: pos.Config.ConfState(),
	}}
	// The bytes are not counted, so Limits.LogCatchUpBytes alone limits the log kept for the peer.
	l.sends.begin(to, pos.Index)
	l.cfg.Env.SendSnapshot(to, m, l.cfg.StateMachine.View)
}

// forRaft returns the messages that deliver m. Raft takes the sender of a backfill for its leader,
// and would forward requests to it and deny votes, so a MsgForgetLeader follows a backfill.
func forRaft(m *raftpb.Message) []*raftpb.Message {
	if !history.IsBackfill(m) {
		return []*raftpb.Message{m}
	}
	return []*raftpb.Message{m, {Type: raftpb.MsgForgetLeader.Enum()}}
}
