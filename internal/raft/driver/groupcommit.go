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
	// previous batch's queueing delay. The interval doubles after each check.
	groupFirstCheckDivisor = 4
	// groupMaxDelays limits the total wait to a multiple of the previous batch's queueing delay.
	groupMaxDelays = 3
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
	waitingSince  time.Time     // zero unless the next batch is waiting
	nextCheck     time.Time     // time of the next check
	step          time.Duration // current interval between checks
	queuedAtCheck int           // requests queued at the last check
}

// planPause starts, continues or ends the wait of the next batch. It returns the time until the
// next check, or 0 to send the batch now. delay is the previous batch's queueing delay. queued and
// expected are numbers of requests.
func (g *groupCommit) planPause(
	now time.Time, delay time.Duration, queued, expected int,
) time.Duration {
	worthWaiting := queued > 0 && queued < expected && expected >= groupMinRequests
	if !worthWaiting {
		g.waitingSince = time.Time{}
		return 0
	}
	if !g.isWaiting() {
		g.waitingSince = now
		g.step = min(max(delay/groupFirstCheckDivisor, groupMinInterval), groupMaxInterval)
		return g.scheduleCheck(now, queued, g.step)
	}
	if now.Before(g.nextCheck) {
		return g.nextCheck.Sub(now)
	}
	growing := (queued-g.queuedAtCheck)*groupGrowthDivisor >= queued
	remaining := min(groupMaxDelays*delay, groupMaxWait) - now.Sub(g.waitingSince)
	if !growing || remaining <= 0 {
		g.waitingSince = time.Time{}
		return 0
	}
	g.step = min(2*g.step, groupMaxInterval)
	return g.scheduleCheck(now, queued, min(g.step, remaining))
}

// isWaiting reports whether group commit is delaying a batch.
func (g *groupCommit) isWaiting() bool { return !g.waitingSince.IsZero() }

// scheduleCheck sets the next check, and returns the time until then.
func (g *groupCommit) scheduleCheck(now time.Time, queued int, after time.Duration) time.Duration {
	g.nextCheck = now.Add(after)
	g.queuedAtCheck = queued
	return after
}

// withhold holds back forwarded proposals while the local batch is waiting, and returns the other
// messages. All proposals then share one append, one sync and one message per follower.
func (l *Loop) withhold(messages []*raftpb.Message) []*raftpb.Message {
	if !l.batching.group.isWaiting() {
		return messages
	}
	others := messages[:0] // filters in place
	for _, m := range messages {
		if m.GetType() == raftpb.MsgProp {
			l.forwarded = append(l.forwarded, m)
		} else {
			others = append(others, m)
		}
	}
	return others
}
