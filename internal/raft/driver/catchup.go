package driver

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

const (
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
// There are no pauses while the commit index does not advance: either the group is idle, or its
// quorum needs the follower.
type catchUp struct {
	// The commit index at the last tick, and at the tick before it. A follower is lagging if it
	// acknowledges less than committedBefore.
	committed, committedBefore group.Index
	followers                  []laggingFollower
}

// laggingFollower is a follower whose acknowledgments are stepped one by one.
type laggingFollower struct {
	id group.MemberID
	// held has at most one acknowledgment for each message in flight, oldest first.
	held   []*raftpb.Message
	resume time.Time // the end of the current pause
	// index is from the last acknowledgment that was stepped, and committed is the commit index at
	// that time.
	index, committed group.Index
}

// tick records the commit index, and forgets the followers that are neither held nor paused.
func (c *catchUp) tick(committed group.Index, now time.Time) {
	c.committed, c.committedBefore = committed, c.committed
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
		switch {
		case history.HasHistory(m):
			if waiting { // the follower may have restarted on a disk that lacks those entries
				c.followers[at].held = nil
			}
		case m.GetType() == raftpb.MsgAppResp && (waiting || c.isLagging(m)):
			if at < 0 {
				at, c.followers = len(c.followers), append(c.followers, laggingFollower{id: from})
			}
			c.followers[at].held = append(c.followers[at].held, m)
			continue
		}
		others = append(others, m)
	}
	return others
}

func (c *catchUp) isLagging(ack *raftpb.Message) bool {
	return !ack.GetReject() && group.Index(ack.GetIndex()) < c.committedBefore
}

// mayPause reports whether the oldest held acknowledgment of f can wait.
func (c *catchUp) mayPause(f *laggingFollower, s core.Status) bool {
	index := group.Index(f.held[0].GetIndex())
	return s.Role == core.Leader && s.Committed > c.committedBefore && c.isLagging(f.held[0]) &&
		index > f.index+minCatchUpSpeed*(s.Committed-f.committed)
}

// stepCatchUp steps the held acknowledgments that are due. It returns when the next one is due, or
// zero if none is held.
func (l *Loop) stepCatchUp() (due time.Time, err error) {
	for i := range l.catchUp.followers {
		f := &l.catchUp.followers[i]
		for len(f.held) > 0 {
			began, status := l.cfg.Now(), l.core.Status()
			if f.resume.Sub(began) >= minCatchUpPause && l.catchUp.mayPause(f, status) {
				due = earliest(due, f.resume)
				break
			}
			ack := f.held[0]
			f.held = slices.Delete(f.held, 0, 1)
			f.index, f.committed = group.Index(ack.GetIndex()), status.Committed
			if err := l.receive(f.id, []*raftpb.Message{ack}); err != nil {
				return due, err
			}
			if err := l.step(); err != nil {
				return due, err
			}
			now := l.cfg.Now()
			pause := max(f.resume.Sub(began), 0) + (catchUpShare-1)*now.Sub(began)
			f.resume = now.Add(min(pause, maxCatchUpPause))
		}
	}
	return due, nil
}

// PacesCatchUp reports whether the loop holds an acknowledgment of a lagging follower.
func (l *Loop) PacesCatchUp() bool {
	return slices.ContainsFunc(l.catchUp.followers,
		func(f laggingFollower) bool { return len(f.held) > 0 })
}
