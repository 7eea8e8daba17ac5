package driver

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
)

// A member that replicates and responds may still be unable to apply, for example because its
// database is on a disk that hangs. Raft does not notice that. Each member therefore measures its
// backlog, which consists of the committed entries that it has not applied, and reports it with
// every heartbeat and every response to one.
//
// A backlog alone is no fault: a large command or a slow disk model delays all members alike. The
// decisions therefore compare two members, and use one rule for it; see trails. They affect only
// availability. docs/internals/decisions/0038-apply-progress.md has the alternatives.

// trails reports whether a member whose backlog is age ticks old does clearly worse than one whose
// backlog is otherAge ticks old. The factor allows for machines of different speeds.
func trails(age, otherAge, marginTicks int) bool { return age >= marginTicks+2*otherAge }

// maxBacklogMarks limits backlog.marks, which grows by one in each tick of a stall under load.
const maxBacklogMarks = 1024

// backlog measures the backlog of the local member. It counts ticks, so that a pause of the whole
// process is not mistaken for a stall. It belongs to the loop.
type backlog struct {
	ticks   int         // since the start
	applied group.Index // at the last tick
	// marks holds the commit indexes above applied that earlier ticks have seen, oldest first.
	marks []commitMark
	// stuckTicks counts the ticks for which there has been a backlog, but nothing was applied.
	stuckTicks int

	// The values that messages carry. They are replaced instead of modified, so that messages can
	// share them, and an idle member allocates nothing.
	sentApplied, sentAge *uint64
}

// commitMark is the tick at which an index was first seen committed.
type commitMark struct {
	index group.Index
	tick  int
}

// tick records the indexes of the current tick.
func (b *backlog) tick(committed, applied group.Index) {
	b.ticks++
	isStuck := applied == b.applied && applied < committed
	if isStuck {
		b.stuckTicks++
	} else {
		b.stuckTicks = 0
	}
	b.applied = applied

	b.marks = slices.DeleteFunc(b.marks, func(m commitMark) bool { return m.index <= applied })
	last := len(b.marks) - 1
	switch {
	case committed <= applied: // there is no backlog
	case last >= 0 && committed <= b.marks[last].index: // nothing new was committed
	case len(b.marks) == maxBacklogMarks:
		b.marks[last].index = committed // this overstates the age of the newest entries
	default:
		b.marks = append(b.marks, commitMark{committed, b.ticks})
	}

	b.sentApplied = share(b.sentApplied, uint64(applied))
	b.sentAge = share(b.sentAge, uint64(b.age()))
}

// age returns the ticks for which the oldest entry of the backlog has been committed, or 0.
func (b *backlog) age() int {
	if len(b.marks) == 0 {
		return 0
	}
	return b.ticks - b.marks[0].tick
}

// stamp adds the backlog to a heartbeat or its response. Raft uses neither field in these messages.
func (b *backlog) stamp(m *raftpb.Message) {
	if carriesBacklog(m) {
		m.Index = b.sentApplied
		m.LogTerm = b.sentAge
	}
}

func carriesBacklog(m *raftpb.Message) bool {
	return m.GetType() == raftpb.MsgHeartbeat || m.GetType() == raftpb.MsgHeartbeatResp
}

// share returns old if it points to an equal value, and otherwise a pointer to a copy of value.
func share(old *uint64, value uint64) *uint64 {
	if old != nil && *old == value {
		return old
	}
	return new(value)
}

// maxReportedAge limits the age in a peer's report, so that trails cannot overflow.
const maxReportedAge = 1 << 28

// peerBacklog is what a peer has reported about its backlog.
type peerBacklog struct {
	id           group.MemberID
	receivedTick int         // backlog.ticks at the last report
	applied      group.Index // the peer's applied index
	age          int         // of its backlog, in ticks
	// sharedAge is the highest age that the peer has reported during the local backlog. A command
	// that takes long everywhere ends first on some member. That member then has no backlog, but
	// has not done better.
	sharedAge int
}

// backlogReports holds the reports of the last election timeout. The leader has those of its
// followers, and a follower that of the leader. It belongs to the loop.
type backlogReports []peerBacklog

// observe records the report in m, if it has one.
func (all *backlogReports) observe(from group.MemberID, m *raftpb.Message, own *backlog) {
	if !carriesBacklog(m) || m.LogTerm == nil {
		return
	}
	p := all.find(from)
	if p == nil {
		*all = append(*all, peerBacklog{id: from})
		p = all.find(from)
	}
	p.receivedTick = own.ticks
	p.applied = group.Index(m.GetIndex())
	p.age = int(min(m.GetLogTerm(), maxReportedAge))
	// The part of an age that precedes the local backlog is unrelated to it.
	p.sharedAge = min(max(p.sharedAge, p.age), own.age())
}

// forget discards the report of a peer that has exited.
func (all *backlogReports) forget(id group.MemberID) {
	*all = slices.DeleteFunc(*all, func(p peerBacklog) bool { return p.id == id })
}

// expire discards the reports that were received before a tick.
func (all *backlogReports) expire(before int) {
	*all = slices.DeleteFunc(*all, func(p peerBacklog) bool { return p.receivedTick < before })
}

// find returns a peer's report, or nil if the peer is silent.
func (all backlogReports) find(id group.MemberID) *peerBacklog {
	for i := range all {
		if all[i].id == id {
			return &all[i]
		}
	}
	return nil
}

// outpaces reports whether the peer has applied more than the local member, and clearly sooner.
func (p peerBacklog) outpaces(own *backlog, marginTicks int) bool {
	return p.applied > own.applied && trails(own.age(), max(p.age, p.sharedAge), marginTicks)
}
