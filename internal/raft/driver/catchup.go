package driver

import (
	"cmp"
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
	// catchUpShare is the fraction of the loop's time that one lagging follower may take.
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
	// Acknowledgments up to due never wait. It follows the commit index at minCatchUpSpeed.
	// committed is the commit index at its last update, or 0 before the first.
	due, committed group.Index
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
	others := messages[:0]
	for _, m := range messages {
		waiting := at >= 0 && len(c.followers[at].held) > 0
		if m.GetType() != raftpb.MsgAppResp || !waiting && !c.isLagging(m) {
			others = append(others, m)
			continue
		}
		if at < 0 {
			at, c.followers = len(c.followers), append(c.followers, laggingFollower{id: from})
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

func (c *catchUp) isLagging(ack *raftpb.Message) bool {
	return !ack.GetReject() && group.Index(ack.GetIndex()) < c.committed[lagTicks-1]
}

// mayPause reports whether the oldest held acknowledgment of f can wait.
func (c *catchUp) mayPause(f *laggingFollower, s core.Status) bool {
	return s.Role == core.Leader && s.Committed > c.committed[1] && c.isLagging(f.held[0]) &&
		group.Index(f.held[0].GetIndex()) > f.due
}

// stepCatchUp steps the held acknowledgments that cannot wait. It returns when the first pause
// ends, or zero if nothing is held.
func (l *Loop) stepCatchUp() (alarm time.Time, err error) {
	for i := range l.catchUp.followers {
		f := &l.catchUp.followers[i]
		for len(f.held) > 0 {
			began, status := l.cfg.Now(), l.core.Status()
			f.due += minCatchUpSpeed * (status.Committed - cmp.Or(f.committed, status.Committed))
			f.committed = status.Committed
			if f.resume.Sub(began) >= minCatchUpPause && l.catchUp.mayPause(f, status) {
				alarm = earliest(alarm, f.resume)
				break
			}
			ack := f.held[0]
			if f.held = slices.Delete(f.held, 0, 1); !ack.GetReject() {
				f.due = max(f.due, group.Index(ack.GetIndex()))
			}
			l.events = append(l.events, core.Receive{Messages: []*raftpb.Message{ack}})
			if err := l.step(); err != nil {
				return alarm, err
			}
			now := l.cfg.Now()
			pause := max(f.resume.Sub(began), 0) + (catchUpShare-1)*now.Sub(began)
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
