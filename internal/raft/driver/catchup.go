package driver

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// lagTicks is how far a follower must be behind to be paced. One that is closer still serves
	// its own clients, and its entries are usually cached.
	lagTicks = 10
	// One lagging follower may take 1/catchUpShare of the loop's time.
	catchUpShare = 8
	// A shorter pause than minCatchUpPause is carried over, because timers are not that precise.
	// maxCatchUpPause bounds the effect of a step during which the process was not running.
	minCatchUpPause = time.Millisecond
	maxCatchUpPause = 100 * time.Millisecond
	// minCatchUpSpeed is the lowest ratio of a follower's progress to that of the commit index.
	minCatchUpSpeed = 2
)

// catchUp keeps a lagging follower from delaying the leader's clients.
//
// When a follower acknowledges entries, Raft reads the next ones from disk, on the loop. A follower
// acknowledges all messages in flight together, so the loop would read for tens of milliseconds at
// a time until the follower has caught up. The leader therefore steps these acknowledgments one by
// one, and pauses in proportion to the time that each took. To Raft, that is a network delay.
//
// The pauses end within two ticks if the commit index does not advance: either the group is idle,
// or its quorum needs the follower.
type catchUp struct {
	committed [lagTicks]group.Index // the commit index at the last ticks, newest first
	followers []laggingFollower
}

// laggingFollower is a follower whose acknowledgments are stepped one by one.
type laggingFollower struct {
	id     group.MemberID
	held   []*raftpb.Message // oldest first
	resume time.Time         // the end of the current pause
	// Acknowledgments up to dueIndex never wait. It follows the commit index at minCatchUpSpeed.
	dueIndex group.Index
	// committed is the commit index at the last call of advanceDue, or 0 before the first call.
	committed group.Index
}

// advanceDue moves f.dueIndex minCatchUpSpeed times as far as the commit index has moved.
func (f *laggingFollower) advanceDue(committed group.Index) {
	if f.committed != 0 {
		f.dueIndex += minCatchUpSpeed * (committed - f.committed)
	}
	f.committed = committed
}

// tick records the commit index, and forgets the followers that are neither held nor paused.
func (c *catchUp) tick(committed group.Index, now time.Time) {
	copy(c.committed[1:], c.committed[:])
	c.committed[0] = committed
	c.followers = slices.DeleteFunc(c.followers, func(f laggingFollower) bool {
		return len(f.held) == 0 && !now.Before(f.resume)
	})
}

// hold holds back the acknowledgments of a lagging follower, and returns the other messages. Later
// responses to appends queue behind a held one, so that they stay in order.
func (c *catchUp) hold(from group.MemberID, messages []*raftpb.Message) []*raftpb.Message {
	at := slices.IndexFunc(c.followers, func(f laggingFollower) bool { return f.id == from })
	others := messages[:0] // filters in place
	for _, m := range messages {
		behindHeld := at >= 0 && len(c.followers[at].held) > 0
		mustHold := m.GetType() == raftpb.MsgAppResp && (behindHeld || c.isLagging(m))
		if !mustHold {
			others = append(others, m)
			continue
		}
		if at < 0 {
			at = len(c.followers)
			c.followers = append(c.followers, laggingFollower{id: from})
		}
		c.followers[at].held = append(c.followers[at].held, m)
	}
	return others
}

// drop discards the acknowledgments of an unreachable follower. Each would end Raft's probe, and
// cause a whole window of entries to be read in vain.
func (c *catchUp) drop(id group.MemberID) {
	c.followers = slices.DeleteFunc(c.followers, func(f laggingFollower) bool { return f.id == id })
}

// isLagging reports whether ack accepts entries, but not all that were committed lagTicks ago.
func (c *catchUp) isLagging(ack *raftpb.Message) bool {
	return !ack.GetReject() && group.Index(ack.GetIndex()) < c.committed[lagTicks-1]
}

// mayPause reports whether the oldest held acknowledgment of f can wait.
func (c *catchUp) mayPause(f *laggingFollower, s core.Status) bool {
	// If the commit index has stopped, the quorum may need this follower. The comparison is with
	// the tick before the last one, because the last one may just have occurred.
	commitAdvances := s.Committed > c.committed[1]
	// A follower that is paced below minCatchUpSpeed might never catch up.
	aheadOfSchedule := group.Index(f.held[0].GetIndex()) > f.dueIndex
	return s.Role == core.Leader && commitAdvances && c.isLagging(f.held[0]) && aheadOfSchedule
}

// stepCatchUp steps the held acknowledgments that cannot wait. It returns the time at which the
// first pause ends, or zero if nothing is held.
func (l *Loop) stepCatchUp() (time.Time, error) {
	var alarm time.Time
	for i := range l.catchUp.followers {
		f := &l.catchUp.followers[i]
		for len(f.held) > 0 {
			began := l.cfg.Now()
			status := l.core.Status()
			f.advanceDue(status.Committed)
			remaining := max(f.resume.Sub(began), 0) // of the current pause; 0 if it has ended
			if remaining >= minCatchUpPause && l.catchUp.mayPause(f, status) {
				alarm = earliest(alarm, f.resume)
				break
			}
			ack := f.held[0]
			f.held = slices.Delete(f.held, 0, 1)
			if !ack.GetReject() {
				f.dueIndex = max(f.dueIndex, group.Index(ack.GetIndex()))
			}
			l.events = append(l.events, core.Receive{Messages: []*raftpb.Message{ack}})
			if err := l.step(); err != nil {
				return alarm, err
			}
			now := l.cfg.Now()
			// The step was one part of catchUpShare, and the pause makes up the other parts.
			pause := remaining + (catchUpShare-1)*now.Sub(began)
			f.resume = now.Add(min(pause, maxCatchUpPause))
		}
	}
	return alarm, nil
}

// PacesCatchUp reports whether the loop holds an acknowledgment of a lagging follower.
func (l *Loop) PacesCatchUp() bool {
	return slices.ContainsFunc(l.catchUp.followers,
		func(f laggingFollower) bool { return len(f.held) > 0 })
}
