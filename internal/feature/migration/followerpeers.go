package migration

import "github.com/kvorum/kvorum/replica/group"

// PeerKind is the software that a peer runs.
type PeerKind int

// The values of PeerKind.
const (
	// Unknown means that the peer has not responded since this member started.
	Unknown PeerKind = iota
	// Etcd is a real etcd member.
	Etcd
	// Kvorum is a Kvorum member that uses etcd's protocol and can be rolled back.
	Kvorum
	// Native is a Kvorum member that has cut over.
	Native
)

// A Kvorum member sets these marks in the Vote field of every message. Raft uses that field only
// in local messages, and etcd ignores it. A leader therefore knows what runs on each follower from
// the follower's latest response, even right after a rollback.
const (
	markKvorum uint64 = 1 << iota
	// markHold means that the sender holds back the cutover.
	markHold
	// markReady means that the sender is ready for the cutover; see cutover.isReady.
	markReady
	// markCutover turns a heartbeat into the cutover notice; see cutover.
	markCutover
)

func isMarked(marks, mark uint64) bool { return marks&markKvorum != 0 && marks&mark != 0 }

// peer is the latest information about another member.
type peer struct {
	kind        PeerKind
	hold, ready bool
	// reachesNative is set if the last test of Kvorum's protocol reached the peer.
	reachesNative bool
	// seenAt is the tick of the last message or successful probe. Both it and messageAt are valid
	// only if the corresponding flag is set. A closed connection clears the flags.
	seenAt, messageAt int
	up, talking       bool
}

// peerTable holds the peers that have been heard from.
type peerTable map[group.MemberID]peer

// heard records a message with the given marks.
func (t peerTable) heard(c *followerCore, id group.MemberID, marks uint64) {
	kind := Etcd
	if isMarked(marks, markKvorum) {
		kind = Kvorum
	}
	c.probed(id, kind, isMarked(marks, markHold))
	if p, ok := t[id]; ok {
		p.messageAt, p.talking, p.ready = c.ticks, true, isMarked(marks, markReady)
		t[id] = p
	}
}

// probed records that a peer is running.
func (c *followerCore) probed(id group.MemberID, kind PeerKind, hold bool) {
	p, known := c.peers[id]
	if !known && len(c.peers) >= group.MaxMembers {
		for other := range c.peers {
			if !c.applied.Config.Contains(other) {
				delete(c.peers, other)
			}
		}
	}
	if p.kind != kind {
		p.talking, p.reachesNative = false, false
	}
	p.kind, p.hold, p.seenAt, p.up = kind, hold, c.ticks, true
	c.peers[id] = p
}

// testedNative records whether a test of Kvorum's protocol reached a peer.
func (c *followerCore) testedNative(id group.MemberID, reached bool) {
	if p, ok := c.peers[id]; ok {
		p.reachesNative = reached
		c.peers[id] = p
	}
}

// disconnected records that a peer has closed its connection, most likely because it has exited.
func (c *followerCore) disconnected(id group.MemberID) {
	if p, ok := c.peers[id]; ok {
		p.up, p.talking = false, false
		c.peers[id] = p
	}
	if id == c.leader() && id != c.id && !c.cutover.begun {
		_ = c.node.ForgetLeader()
		c.election.suspectUntil = c.ticks + 2*suspectTicks
	}
}

// isUp reports whether a peer has been seen within the last two election timeouts.
func (c *followerCore) isUp(id group.MemberID) bool {
	p := c.peers[id]
	return p.up && c.ticks-p.seenAt <= 2*c.electionTicks
}

// isResponsive reports whether a peer has sent a message within the last half election timeout.
func (c *followerCore) isResponsive(id group.MemberID) bool {
	p := c.peers[id]
	return p.talking && c.ticks-p.messageAt <= c.fraction(2)
}

// fraction returns the number of ticks in 1/n of the election timeout, but at least 2.
func (c *followerCore) fraction(n int) int { return max(2, c.electionTicks/n) }
