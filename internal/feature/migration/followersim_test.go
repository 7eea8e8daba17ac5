package migration

import (
	"flag"
	"fmt"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

var (
	firstSeed = flag.Uint64("seed", 1, "first seed of the simulations")
	seeds     = flag.Uint64("seeds", testrun.Size[uint64](20, 60),
		"number of seeds; the scenarios run one twentieth of them")
)

// fault injects one random fault or operator action.
func (w *world) fault() {
	n := w.nodes[w.rng.IntN(len(w.nodes))]
	if leader := w.leader(); leader != nil && w.rng.IntN(2) == 0 {
		n = leader
	}
	for _, stopped := range w.nodes {
		if !stopped.up && w.rng.IntN(2) == 0 {
			kind := []PeerKind{Kvorum, Kvorum, stopped.kind, Etcd}[w.rng.IntN(4)]
			if stopped.kind == Kvorum && kind == Etcd {
				w.counts["rollback"]++
			}
			w.start(stopped, kind)
		}
	}
	switch action := w.rng.IntN(12); {
	case action < 2:
		n.side = 1 + w.rng.IntN(2)
	case action < 5:
		w.heal()
	case !n.up:
	case action < 7:
		w.shutDown(n)
	case action < 10:
		w.stop(n, action < 9)
	case action < 11:
		w.compact(n)
	default:
		w.promote(n)
	}
}

func (w *world) allNative() bool { return w.count(Native) == len(w.nodes) }

func (w *world) heal() {
	for _, n := range w.nodes {
		n.side = 0
	}
}

// TestMigrationWithFaults checks the invariants in followerworld_test.go under crashes, power cuts,
// partitions, rollbacks and interrupted cutovers. Afterward the migration must be able to finish.
func TestMigrationWithFaults(t *testing.T) {
	counts := map[string]int{}
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		w := newWorld(t, seed, 2+int(seed%4), int(seed/4%2))
		w.stormy, w.hold = true, seed%9 == 0
		for range 30 {
			w.fault()
			if w.run(w.rng.IntN(3 * timeoutMillis / 2)); w.rng.IntN(30) == 0 {
				w.run((graceTimeouts + 2) * timeoutMillis)
			}
		}
		w.stormy = false
		w.heal()
		w.run(3 * timeoutMillis) // for the late messages
		for _, n := range w.nodes {
			if n.up && n.kind == Etcd {
				w.stop(n, false)
			}
			if !n.up {
				w.start(n, Kvorum)
			}
		}
		w.await("the cutover", 30*timeoutMillis, func() bool {
			return w.hold || w.count(Native) == len(w.nodes)
		})
		w.run(2 * tickMillis)
		w.awaitProgress()
		w.checkWrites()
		for name, n := range w.counts {
			counts[name] += n
		}
	}
	t.Log(counts)
	for _, name := range []string{
		"read", "snapshot", "promotion", "rollback", "cutover by the caretaker",
		"cutover on notice", "cutover after a peer",
	} {
		if counts[name] == 0 && *seeds >= 60 {
			t.Errorf("no seed covered the event %q", name)
		}
	}
}

// mixes calls test with clusters of three and five voters and a Kvorum learner, in which the given
// numbers of voters have been replaced and an etcd member leads.
func mixes(t *testing.T, replaced map[int][]int, test func(w *world)) {
	for _, voters := range []int{3, 5} {
		for _, k := range replaced[voters] {
			t.Run(fmt.Sprintf("%d of %d", k, voters), func(t *testing.T) {
				longest := 0
				for seed := *firstSeed; seed < *firstSeed+max(1, *seeds/20); seed++ {
					w := newWorld(t, seed, voters, 1)
					w.awaitProgress()
					w.replace(w.nodes[voters], Kvorum)
					for _, i := range w.rng.Perm(voters)[:k] {
						w.replace(w.nodes[i], Kvorum)
					}
					w.awaitEtcdLeader()
					w.resetPause()
					w.writes = nil
					test(w)
					if longest = max(longest, w.pause); w.pause > 2*timeoutMillis {
						w.failf("no write was applied for %d ms", w.pause)
					}
				}
				t.Logf("longest pause: %d ms", longest)
			})
		}
	}
}

func (w *world) awaitEtcdLeader() {
	w.t.Helper()
	w.await("an etcd leader", 5*timeoutMillis, func() bool {
		return w.leader() != nil && w.leader().kind == Etcd
	})
	w.run(timeoutMillis)
}

// checkNoUnknown checks that Kvorum members know the outcome of every write.
func (w *world) checkNoUnknown() {
	w.t.Helper()
	if unknown := w.checkWrites(); unknown > 0 {
		w.failf("%d writes have an unknown outcome", unknown)
	}
}

var (
	allMixes = map[int][]int{3: {1, 2}, 5: {1, 2, 3, 4}}
	lastEtcd = map[int][]int{3: {2}, 5: {4}}
)

// TestLeaderLoss checks that writes through Kvorum members survive the loss of an etcd leader,
// and that the cluster does not cut over.
func TestLeaderLoss(t *testing.T) {
	for _, powerCut := range []bool{false, true} {
		t.Run(fmt.Sprint("power cut ", powerCut), func(t *testing.T) {
			mixes(t, allMixes, func(w *world) {
				w.stop(w.leader(), powerCut)
				w.run((graceTimeouts + 3) * timeoutMillis)
				w.checkNoUnknown()
				switch last := w.count(Etcd) == 1; {
				case w.count(Native) > 0 || !last && w.leader().kind != Etcd:
					w.failf("etcd does not lead, or %d members have cut over", w.count(Native))
				case last && !powerCut && w.pause > timeoutMillis*3/4:
					w.failf("paused for %d ms despite the closed connection", w.pause)
				}
			})
		})
	}
}

// TestWriteInFlightAtTheCutover checks the outcome of a write that is in a member's log, but not
// yet committed, when the member follows a peer that has cut over.
func TestWriteInFlightAtTheCutover(t *testing.T) {
	mixes(t, map[int][]int{3: {2}}, func(w *world) {
		voters := slices.DeleteFunc(slices.Clone(w.nodes[:3]), func(n *node) bool {
			return n.kind != Kvorum
		})
		n, peer := voters[0], voters[1]
		for !slices.ContainsFunc(n.core.proposals.pending(), func(p *Proposal) bool {
			return n.live.last() > uint64(n.core.committed()) &&
				slices.Equal(p.data, n.live.entries[len(n.live.entries)-1].GetData())
		}) {
			w.run(1)
		}
		w.stop(peer, false)
		w.start(peer, Native)
		n.core.probed(peer.id, Native, false)
		w.drive(n)
		w.run(3 * timeoutMillis)
		if w.checkWrites() == 0 {
			w.failf("no write has an unknown outcome")
		}
	})
}

// TestHeartbeatResponsesDoNotRereadTheLog covers a member that resumes after a pause, and responds
// to all heartbeats that it has missed.
func TestHeartbeatResponsesDoNotRereadTheLog(t *testing.T) {
	w := newWorld(t, 1, 3, 0)
	w.hold = true
	w.awaitProgress()
	for _, n := range w.nodes {
		w.replace(n, Kvorum)
	}
	w.awaitProgress()
	c := w.leader().core
	lagging := w.nodes[slices.IndexFunc(w.nodes, func(n *node) bool { return n.id != c.id })]
	lagging.side = 1
	w.run(3 * timeoutMillis)
	c.node.ReportUnreachable(uint64(lagging.id))
	const responses = 100
	for range responses {
		c.receive(&raftpb.Message{
			Type: raftpb.MsgHeartbeatResp.Enum(), From: new(uint64(lagging.id)),
			To: new(uint64(c.id)), Term: new(uint64(c.term())),
		})
	}
	sent := 0
	for _, m := range c.ready().messages {
		sent += len(m.GetEntries())
	}
	if sent != responses {
		t.Errorf("%d heartbeat responses made the leader send %d entries", responses, sent)
	}
}

// TestLossOfTheLastEtcd checks that the last etcd member can be down or partitioned for long,
// and that all members can then be rolled back.
func TestLossOfTheLastEtcd(t *testing.T) {
	mixes(t, lastEtcd, func(w *world) {
		n := w.leader()
		if w.seed%2 == 0 {
			w.shutDown(n)
		}
		n.side = 1
		w.run(2 * graceTimeouts * timeoutMillis)
		if w.heal(); !n.up {
			w.start(n, Etcd)
		}
		w.awaitEtcdLeader()
		w.checkNoUnknown()
		pause := w.pause
		for _, n := range w.nodes {
			w.replace(n, Etcd)
		}
		if w.pause = pause; w.count(Etcd) != len(w.nodes) {
			w.failf("%d members have cut over", w.count(Native))
		}
	})
}

// TestLastReplacement checks that the cutover follows the last replacement without waiting.
func TestLastReplacement(t *testing.T) {
	mixes(t, lastEtcd, func(w *world) {
		w.replace(w.leader(), Kvorum)
		w.await("the cutover", 2*timeoutMillis, w.allNative)
		w.run(timeoutMillis)
		w.checkNoUnknown()
	})
}

// TestFaultDuringTheCutover checks the pause if a member is lost while some members have cut
// over and others have not.
func TestFaultDuringTheCutover(t *testing.T) {
	mixes(t, lastEtcd, func(w *world) {
		last := w.leader()
		w.shutDown(last)
		w.run(3 * timeoutMillis)
		w.start(last, Kvorum)
		for w.count(Native) == 0 {
			w.run(1)
		}
		w.run(w.rng.IntN(3))
		n := w.nodes[w.rng.IntN(len(w.nodes)-1)]
		if n.side = w.rng.IntN(2); n.side == 0 {
			w.stop(n, false)
		}
		w.run(4 * timeoutMillis)
		if w.heal(); !n.up {
			w.start(n, Kvorum)
		}
		w.await("the cutover", 2*timeoutMillis, w.allNative)
		w.checkWrites()
	})
}

// TestHoldByOneMember checks that the hold of any member, even a learner, prevents the cutover.
func TestHoldByOneMember(t *testing.T) {
	mixes(t, lastEtcd, func(w *world) {
		held := w.nodes[len(w.nodes)-1]
		held.core.hold = true
		w.replace(w.leader(), Kvorum)
		w.run((graceTimeouts + 3) * timeoutMillis)
		if w.count(Native) > 0 {
			w.failf("%d members have cut over", w.count(Native))
		}
		w.replace(held, Kvorum)
		w.await("the cutover", 3*timeoutMillis, w.allNative)
	})
}

// TestHoldOfAMemberThatIsDown checks that a member holds the cutover although no other member
// has seen its flag, and that it does not follow a peer that has cut over.
func TestHoldOfAMemberThatIsDown(t *testing.T) {
	mixes(t, lastEtcd, func(w *world) {
		held := w.nodes[len(w.nodes)-1]
		w.stop(held, false)
		w.replace(w.leader(), Kvorum)
		w.run((graceTimeouts + 3) * timeoutMillis)
		w.start(held, Kvorum)
		held.core.hold = true
		w.run(3 * timeoutMillis)
		if w.count(Native) > 0 {
			w.failf("%d members have cut over", w.count(Native))
		}
		pause := w.pause
		for _, n := range w.nodes[:len(w.nodes)-1] {
			w.stop(n, false)
			w.start(n, Native)
		}
		w.run((graceTimeouts + 3) * timeoutMillis) // cutOver fails the test if held follows
		w.pause = pause
	})
}

// TestNativeProtocolIsTested checks that the cutover waits until Kvorum's protocol reaches every
// member.
func TestNativeProtocolIsTested(t *testing.T) {
	mixes(t, lastEtcd, func(w *world) {
		n := w.nodes[w.rng.IntN(len(w.nodes))]
		n.proxied = true
		w.replace(w.leader(), Kvorum)
		w.run(5 * timeoutMillis)
		if w.count(Native) > 0 {
			w.failf("%d members have cut over", w.count(Native))
		}
		n.proxied = false
		w.await("the cutover", 3*timeoutMillis, w.allNative)
	})
}

// TestMinorityStaysWithEtcd checks that a member does not follow a lone peer that has cut over,
// because the etcd members need its vote.
func TestMinorityStaysWithEtcd(t *testing.T) {
	mixes(t, map[int][]int{5: {2}}, func(w *world) {
		n := w.nodes[slices.IndexFunc(w.nodes, func(n *node) bool { return n.kind == Kvorum })]
		w.stop(n, false)
		w.start(n, Native)
		w.stop(w.leader(), false)
		w.run((graceTimeouts + 3) * timeoutMillis)
		if w.count(Native) != 1 {
			w.failf("%d members have cut over", w.count(Native))
		}
	})
}
