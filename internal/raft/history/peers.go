package history

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
)

// Every message has a stamp: the ID of the last epoch of the sender's log. If the receiver has that
// epoch too, nothing else needs to be compared. Until the two stamps are equal, and in elections, a
// message also carries the sender's whole History.
//
// Both use fields that Raft sets only in local messages. The stamp is in Vote, and the History in
// the Context of Responses[0].

// unknownStamp is the stamp of a log whose last epoch has no ID. It matches nothing.
const unknownStamp = 1

// hello is the type of a message that only carries a History. To package core, it announces that
// entry 0 is committed, which has no effect. A hello is never answered with another.
const hello = raftpb.MsgBeat

// ConflictTimeout is how long a conflict is reported after the peer was last heard from.
const ConflictTimeout = 5 * time.Second

// peer is what a Tracker knows about another member.
type peer struct {
	stamp uint64 // of its latest message
	heard uint64 // Tracker.received as of its latest message or handshake, or 0
	// These are the last entries that it has committed and logged, unless its history conflicts.
	committed, last Point
	helloSent       bool // since the last tick

	conflict *Conflict
	heardAt  time.Time // when conflict was last confirmed
}

func (p *peer) record(h History) { p.committed, p.last = h.LastCommitted(), h.Last() }

// Conflict describes a peer whose history conflicts with that of this member.
type Conflict struct {
	Peer          group.MemberID
	Local, Remote History
}

// Related reports whether the two histories are forks of one, as opposed to separate installations.
// Without IDs on one side, that is possible.
func (c *Conflict) Related() bool {
	return c.Local.Shared(c.Remote) != 0 || c.Local.ID() == 0 || c.Remote.ID() == 0
}

// Cause explains how the conflict can have come about.
func (c *Conflict) Cause() string {
	if shared := c.Local.Shared(c.Remote); shared != 0 {
		return fmt.Sprintf(
			"they diverged after index %d, as happens if a disk is reverted or copied", shared)
	}
	if c.Related() {
		return "they belong to separate installations, or a disk was reverted or copied"
	}
	return "they have no entry in common, as happens if a cluster is installed twice or starts " +
		"without its disks"
}

// Error describes the conflict in terms that are true for both members.
func (c *Conflict) Error() string {
	return fmt.Sprintf("conflicting histories (%s, and %s): %s", c.Local, c.Remote, c.Cause())
}

// Stamp marks messages to a peer as coming from this member's history.
func (t *Tracker) Stamp(to group.MemberID, messages ...*raftpb.Message) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.peerLocked(to)
	agreed := p.stamp == *t.stamp && p.stamp != unknownStamp
	for _, m := range messages {
		m.Vote = t.stamp
		if needsHistory(m) || !agreed {
			if t.attachment == nil {
				t.attachment = []*raftpb.Message{{Context: t.own.Encode()}}
			}
			m.Responses = t.attachment
		}
	}
}

// needsHistory reports whether a message always carries its sender's History. A voter needs the
// commit index of its peers, and the receiver of a snapshot needs the epochs that it covers.
func needsHistory(m *raftpb.Message) bool {
	switch m.GetType() {
	case raftpb.MsgPreVote, raftpb.MsgPreVoteResp, raftpb.MsgVote, raftpb.MsgVoteResp,
		raftpb.MsgSnap, hello:
		return true
	}
	return IsBackfill(m)
}

// HasHistory reports whether m carries a History. Raft must have processed all earlier messages
// before such a message is screened, or they could be attributed to its sender.
func HasHistory(m *raftpb.Message) bool { return len(m.GetResponses()) > 0 }

// Screen reports whether a message may be passed to Raft (invariant R60). term is this member's
// current term. If the sender lacks this member's History, it also returns a message to send back.
func (t *Tracker) Screen(
	from group.MemberID, m *raftpb.Message, term group.Term,
) (accept bool, reply *raftpb.Message) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.senderLocked(from)
	p.stamp = m.GetVote()
	if HasHistory(m) {
		accept = t.screenHistoryLocked(from, m, term)
	} else {
		accept = p.stamp == *t.stamp && p.stamp != unknownStamp ||
			slices.ContainsFunc(t.own.Epochs, func(e Epoch) bool { return e.ID == p.stamp })
	}
	if accept || p.helloSent || m.GetType() == hello {
		return accept, nil
	}
	p.helloSent = true
	return false, &raftpb.Message{
		Type: hello.Enum(), From: new(uint64(t.cfg.Self)), To: new(uint64(from)),
	}
}

func (t *Tracker) screenHistoryLocked(
	from group.MemberID, m *raftpb.Message, term group.Term,
) (accept bool) {
	theirs, err := Decode(m.GetResponses()[0].GetContext())
	if err != nil {
		t.cfg.Logger.Warn("dropped an invalid Raft message", "from", from.String(), "error", err)
		return false
	}
	kind := m.GetType()
	leads := group.Term(m.GetTerm()) >= term &&
		(kind == raftpb.MsgApp || kind == raftpb.MsgHeartbeat || kind == raftpb.MsgSnap)
	if t.compareLocked(from, theirs, leads) != nil {
		return false
	}
	if t.peers[from].record(theirs); leads {
		if t.leader = theirs; t.learnLocked() {
			t.saveLocked()
		}
	}
	return kind != raftpb.MsgPreVote && kind != raftpb.MsgVote || !t.hasForkedLocked(theirs)
}

// hasForkedLocked reports whether a candidate's uncommitted entries contradict a committed one that
// this log has or can receive (invariant R61). While every disk is intact, such a candidate
// cannot win anyway. But one that reverted disks have elected before has the latest term, even if
// it committed nothing, and would put the newest copy in conflict with all others.
func (t *Tracker) hasForkedLocked(candidate History) bool {
	for _, p := range t.peers {
		at := p.committed
		entry := History{Epochs: []Epoch{{Term: at.Term, First: at.Index, Last: at.Index}}}
		if candidate.contradicts(entry) && !candidate.committed().contradicts(entry) &&
			!t.own.contradicts(entry) {
			return true
		}
	}
	return candidate.contradicts(t.own.committed())
}

// Compare compares a peer's History, which did not come with a message, with this member's. It
// returns nil if they do not conflict.
func (t *Tracker) Compare(from group.MemberID, theirs History) *Conflict {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.compareLocked(from, theirs, false)
}

// compareLocked implements Compare. leads is set if Raft would follow the peer as its leader. Even
// the peer's uncommitted entries must then agree with those that this member has committed.
func (t *Tracker) compareLocked(from group.MemberID, theirs History, leads bool) *Conflict {
	p := t.peerLocked(from)
	overwrites := leads && theirs.contradicts(t.own.committed())
	if !overwrites && !t.own.Conflicts(theirs) {
		return nil // an earlier conflict times out, since two processes may use this ID
	}
	c := &Conflict{Peer: from, Local: t.own.through(t.own.Last().Index), Remote: theirs}
	if p.conflict == nil {
		t.cfg.Logger.Error("a peer has a conflicting history; not replicating to or from it. "+
			"Both members keep their data: decide which to use (see \"kvorum conflict --help\")",
			"peer", from.String(), "local", c.Local.String(), "remote", theirs.String(),
			"cause", c.Cause())
	}
	p.conflict, p.heardAt = c, t.cfg.Now()
	t.senderLocked(from).record(History{})
	return c
}

// Admitted records the History of a peer that has passed Compare and all other admission checks.
func (t *Tracker) Admitted(from group.MemberID, theirs History) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.senderLocked(from).record(theirs)
}

// Conflicts returns the current conflicts, sorted by peer.
func (t *Tracker) Conflicts() (all []Conflict) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(t.peers)) {
		if c := t.peers[id].conflict; c != nil {
			all = append(all, *c)
		}
	}
	return all
}

// NewestCommitted returns the newest entry that this member or a peer of the same history is known
// to have committed. No candidate that lacks it may be elected (invariant R61). missing reports
// whether this member lacks it, and inConflict whether any peer has another history.
func (t *Tracker) NewestCommitted() (newest Point, missing, inConflict bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	newest = t.own.LastCommitted()
	for _, p := range t.peers {
		if inConflict = inConflict || p.conflict != nil; newest.Before(p.committed) {
			newest = p.committed
		}
	}
	return newest, t.own.Last().Before(newest), inConflict
}

// Tick expires conflicts, and forgets the peers that are not in the configuration.
func (t *Tracker) Tick(config group.Configuration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, p := range t.peers {
		p.helloSent = false
		if p.conflict != nil && t.cfg.Now().Sub(p.heardAt) > ConflictTimeout {
			p.conflict = nil
		}
		if p.conflict == nil && !config.Contains(id) {
			delete(t.peers, id)
		}
	}
}

// senderLocked returns a peer that has just been heard from.
func (t *Tracker) senderLocked(id group.MemberID) *peer {
	p := t.peerLocked(id)
	t.received++
	p.heard = t.received
	return p
}

func (t *Tracker) peerLocked(id group.MemberID) *peer {
	p := t.peers[id]
	if p == nil {
		p = new(peer)
		t.peers[id] = p
	}
	return p
}
