package driver

import (
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

const (
	// groupMinRequests is the minimum number of expected requests at which group commit delays a
	// batch.
	groupMinRequests = 8
	// A waiting batch is first checked for new requests after 1/groupFirstCheckDivisor of the
	// previous batch's latency. The interval doubles after each check.
	groupFirstCheckDivisor = 4
	// groupMaxLatencies limits the total wait to a multiple of the previous batch's latency.
	groupMaxLatencies = 3
	// A batch keeps waiting only if at least 1/groupGrowthDivisor of its requests arrived since the
	// last check.
	groupGrowthDivisor = 32
	// Bounds on the interval between checks and on the total wait.
	groupMinInterval = 100 * time.Microsecond
	groupMaxInterval = 4 * time.Millisecond
	groupMaxWait     = 20 * time.Millisecond
)

// groupCommit decides how long a batch waits for more requests.
//
// A batch costs every member a sync, several messages and several wake-ups regardless of its size,
// so waiting pays off under load. Simple policies do poorly: a fixed delay slows down a single
// client, and waiting for a large batch halves the throughput of a hundred closed-loop clients.
// Instead, a batch is sent as soon as it has as many requests as were outstanding when the previous
// batch completed. Some clients may not return, so it is also sent when few requests have arrived
// since the last check.
//
// All intervals scale with the time that the previous batch spent running or waiting for a CPU,
// which is about a millisecond on idle machines and several on busy ones. Time on the network and
// in a sync does not count. Group commit is used only while the window is closed; see window.
type groupCommit struct {
	began     time.Time     // when the next batch started waiting; zero if it is not waiting
	nextCheck time.Time     // time of the next check
	step      time.Duration // current interval between checks
	seen      int           // requests queued at the last check
}

// pause returns how much longer the next batch should wait, or 0 to send it now, given the previous
// batch's latency and the number of requests that are queued and expected.
func (g *groupCommit) pause(
	now time.Time, latency time.Duration, queued, expected int,
) time.Duration {
	limit := min(groupMaxLatencies*latency, groupMaxWait)
	switch {
	case queued == 0 || queued >= expected || expected < groupMinRequests:
	case g.began.IsZero():
		g.began, g.step = now, min(max(latency/groupFirstCheckDivisor, groupMinInterval),
			groupMaxInterval)
		return g.scheduleCheck(now, queued, g.step)
	case now.Before(g.nextCheck):
		return g.nextCheck.Sub(now)
	case (queued-g.seen)*groupGrowthDivisor >= queued && now.Sub(g.began) < limit:
		g.step = min(2*g.step, groupMaxInterval)
		return g.scheduleCheck(now, queued, min(g.step, limit-now.Sub(g.began)))
	}
	g.began = time.Time{}
	return 0
}

func (g *groupCommit) scheduleCheck(now time.Time, queued int, after time.Duration) time.Duration {
	g.nextCheck, g.seen = now.Add(after), queued
	return after
}

// withhold holds back forwarded proposals while the local batch is waiting, and returns the other
// messages. All proposals then share one append, one sync and one message per follower.
func (l *Loop) withhold(messages []*raftpb.Message) []*raftpb.Message {
	if l.batching.group.began.IsZero() {
		return messages
	}
	now := messages[:0]
	for _, m := range messages {
		if m.GetType() == raftpb.MsgProp {
			l.forwarded = append(l.forwarded, m)
		} else {
			now = append(now, m)
		}
	}
	return now
}
