package transport

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

// TestPace runs the clocks of a leader and a follower, which exchange heartbeats.
func TestPace(t *testing.T) {
	const factor = 5
	leader, follower := &pace{factor: factor}, &pace{factor: factor}
	round, connected := 0, true
	send := func(from, to *pace, kind raftpb.MessageType) {
		msgs := []*raftpb.Message{{Type: &kind}}
		if from.observe(1, msgs, true); connected {
			to.observe(1, msgs, false)
		}
	}
	expect := func(when string, rounds, wantLeader, wantFollower int) {
		t.Helper()
		leaderTicks, followerTicks := 0, 0
		for range rounds {
			if round++; follower.due(round + 2) {
				followerTicks++
			}
			if leader.due(round) {
				leaderTicks++
				send(leader, follower, raftpb.MsgHeartbeat)
				send(follower, leader, raftpb.MsgHeartbeatResp)
			}
		}
		if leaderTicks != wantLeader || followerTicks != wantFollower {
			t.Errorf("%s: %d and %d ticks in %d rounds, want %d and %d", when, leaderTicks,
				followerTicks, rounds, wantLeader, wantFollower)
		}
	}
	const quiet = quietFactor * factor
	expect("after the start", quiet, quiet, quiet)
	expect("idle", 2*factor*passiveFactor, 2*passiveFactor, 2)
	send(follower, leader, raftpb.MsgReadIndex)
	expect("after a read", quiet, quietFactor, quietFactor)
	send(follower, leader, raftpb.MsgProp)
	expect("after a write", quiet, quiet, quiet)
	connected = false
	expect("partitioned", 100, 101-factor, 99-factor)
	connected = true
	expect("reconnected", 80, 17, 3)
}
