package driver

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// This file connects the member's history.Tracker to the loop.

// commitReport is what the loop has reported to the Core about entries that peers have committed.
type commitReport struct {
	last         core.KnownCommitted
	missingTicks int // ticks without a leader while last.Missing is set
}

// History returns the tracker of the member's history.
func (m *Member) History() *history.Tracker { return m.history }

// stampingEnvironment adds the member's history to outgoing messages, and records its votes.
type stampingEnvironment struct {
	Environment
	history *history.Tracker
	journal *Journal
}

func (e stampingEnvironment) Send(to group.MemberID, messages []*raftpb.Message) {
	e.journal.Sent(messages)
	e.history.Stamp(to, messages...)
	e.Environment.Send(to, messages)
}

func (e stampingEnvironment) SendSnapshot(
	to group.MemberID, m *raftpb.Message, open func() (group.View, error),
) {
	e.history.Stamp(to, m)
	e.Environment.SendSnapshot(to, m, open)
}

// receive queues the messages that belong to this member's history for the Core.
func (l *Loop) receive(from group.MemberID, messages []*raftpb.Message) error {
	accepted := messages[:0] // filters in place
	for i, m := range messages {
		if history.HasHistory(m) {
			// Raft must have processed all earlier messages before this one is screened, or they
			// could be attributed to its sender.
			l.queueAccepted(from, accepted)
			if err := l.step(); err != nil {
				return err
			}
			accepted = messages[i:i] // the earlier part of the slice may still be in use
		}
		if l.isUnwantedBackfill(m) {
			continue
		}
		mayDeliver := l.exchangeHistories(from, m)
		if !mayDeliver {
			continue
		}
		if grantsPreVote(m) {
			l.endGatherIfDue()
			if l.awaitedMember() != 0 {
				continue // dropping granted pre-votes delays the first election; see backfill.go
			}
		}
		switch {
		case history.IsBackfillRequest(m):
			l.serveBackfill(from, m)
		case history.IsBackfill(m):
			l.events = append(l.events, core.Receive{Messages: forRaft(m)})
		default:
			l.peers.observe(from, m, &l.backlog)
			l.Journal.Received(m)
			accepted = append(accepted, m)
		}
	}
	l.queueAccepted(from, accepted)
	return nil
}

// queueAccepted queues screened messages for the Core, except for those that are held back to pace
// a lagging follower or for group commit.
func (l *Loop) queueAccepted(from group.MemberID, accepted []*raftpb.Message) {
	unpaced := l.catchUp.hold(from, accepted)
	immediate := l.withhold(unpaced)
	if len(immediate) > 0 {
		l.events = append(l.events, core.Receive{Messages: immediate})
	}
}

// isUnwantedBackfill reports whether m is a backfill for a member that has a leader. The leader
// provides the entries itself, and the backfill would make Raft forget that leader.
func (l *Loop) isUnwantedBackfill(m *raftpb.Message) bool {
	return history.IsBackfill(m) && l.core.Status().Leader != 0
}

func grantsPreVote(m *raftpb.Message) bool {
	return m.GetType() == raftpb.MsgPreVoteResp && !m.GetReject()
}

// exchangeHistories passes m to the tracker, and sends the tracker's reply, if any. If m carries a
// history, it also updates what the loop derives from the histories. It returns the tracker's
// decision whether m may reach the Core (invariant R60).
func (l *Loop) exchangeHistories(from group.MemberID, m *raftpb.Message) (mayDeliver bool) {
	var term group.Term // Screen uses it only for a message with a history
	if history.HasHistory(m) {
		term = l.core.Status().Term
	}
	mayDeliver, reply := l.history.Screen(from, m, term)
	if reply != nil {
		l.cfg.Env.Send(from, []*raftpb.Message{reply})
	}
	if history.HasHistory(m) {
		l.reportCommitted()
		l.updateLeaderLogEnd()
	}
	return mayDeliver
}

// updateLeaderLogEnd records the end of the leader's log, until this boot has proposed a batch.
// From then on, that log may rightly contain this boot's number; see checkBootUnused.
func (l *Loop) updateLeaderLogEnd() {
	latest, _ := l.core.OwnBatch()
	hasProposed := latest.Seq != 0
	if !hasProposed {
		l.leaderLogEnd = l.history.LeadersLast()
	}
}

// reportCommitted passes an entry that is known to be committed to the Core, in the two cases in
// which no leader may do so: this member lacks the entry, or it is cut off by a conflict. In the
// second case, applying the entry shows the operator which data the member has.
func (l *Loop) reportCommitted() {
	var known core.KnownCommitted
	newest, missing, inConflict := l.history.NewestCommitted()
	if missing || inConflict {
		known = core.KnownCommitted{Term: newest.Term, Index: newest.Index, Missing: missing}
	}
	if known != l.commitReport.last {
		l.commitReport.last = known
		l.events = append(l.events, known)
	}
}

// missingTimeouts is the number of election timeouts after which a member logs why it does not take
// part in elections.
const missingTimeouts = 5

// tickHistory advances the tracker, and times the wait for a leader with the missing entries.
func (l *Loop) tickHistory() {
	l.history.Tick(l.applier.Position().Config)
	l.reportCommitted()
	report := &l.commitReport
	if report.last.Missing && l.Leaderless() {
		report.missingTicks++
	} else {
		report.missingTicks = 0
	}
	if report.missingTicks == missingTimeouts*l.cfg.ElectionTicks {
		l.cfg.Logger.Warn("a peer has committed entries that this member lacks; waiting for a "+
			"leader that has them", "term", report.last.Term, "index", report.last.Index)
	}
	l.tickBackfill()
}

// trackLog updates the history with the effects of a step. The error wraps core.ErrWiped.
func (l *Loop) trackLog(fx *core.Effects) error {
	// The entries of a lost boot can be in the local log already, or arrive from the leader below.
	for _, a := range fx.Applies {
		if err := l.checkBootUnused(a.Entries(), l.restart.last); err != nil {
			return err
		}
	}
	if len(fx.Appends) == 0 {
		return nil // a new commit index would have caused an append, so nothing has changed
	}
	status := l.core.Status()
	var leaderTerm group.Term // 0 unless this member is the leader
	if status.Role == core.Leader {
		leaderTerm = status.Term
	}
	for _, a := range fx.Appends {
		if index := a.Snapshot(); index != 0 {
			at := history.Point{Term: a.SnapshotTerm(), Index: index}
			l.history.Installed(at)
			l.Journal.SnapshotAccepted(at)
		}
		if err := l.checkBootUnused(a.Entries(), l.leaderLogEnd); err != nil {
			return err
		}
		l.history.Appended(a.Entries(), leaderTerm)
		l.Journal.Appended(a.Entries())
	}
	l.history.Committed(status.Committed)
	// The missing entry may have arrived, and the member can then take part in elections again.
	if l.commitReport.last.Missing && len(fx.Applies) > 0 {
		l.reportCommitted()
	}
	return nil
}

// checkBootUnused detects a reverted disk that starts under the boot number of a lost boot. The
// member would take the results of that boot's batches for those of its own (invariant R62). This
// boot has proposed none of the entries up to foreignEnd.
func (l *Loop) checkBootUnused(entries []*raftpb.Entry, foreignEnd history.Point) error {
	for _, e := range entries {
		mayBeOwn := group.Index(e.GetIndex()) > foreignEnd.Index ||
			group.Term(e.GetTerm()) > foreignEnd.Term
		if mayBeOwn {
			break
		}
		if e.GetType() != raftpb.EntryNormal || group.Proposer(e.GetData()) != l.cfg.ID {
			continue
		}
		if b, ok := group.BatchHeader(e.GetData()); ok && b.Origin.Boot == l.cfg.Log.Boot() {
			return fmt.Errorf("%w: entry %d was proposed under this member's boot number %d "+
				"before it started: %w", core.ErrBroken, e.GetIndex(), b.Origin.Boot, core.ErrWiped)
		}
	}
	return nil
}
