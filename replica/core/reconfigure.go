package core

import (
	"fmt"

	"go.etcd.io/raft/v3/confchange"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/kvorum/kvorum/replica/group"
)

// ownChange is the locally proposed configuration change that is in flight. data is nil if there is
// none.
//
// A forwarded change is retried, so it may appear in the log more than once. The first copy decides
// the outcome: whether it is accepted or rejected, it advances ConfigIndex, and later copies fail
// their precondition.
type ownChange struct {
	origin        group.Origin
	expectedIndex group.Index // Reconfiguration.If
	data          []byte
	sent          bool // sent to the current leader in the current term
	everSent      bool // sent to any leader
	ticks         int  // ticks since it was sent
}

// AppliedChange is the outcome of a configuration change that this member proposed.
type AppliedChange struct {
	// Seq is the change's sequence number.
	Seq uint64
	// Result is the state machine's result, if any.
	Result any
	// Err is the reason why the change was rejected, or nil if it was applied.
	Err error
}

// CanReconfigure reports whether a Reconfigure event is allowed, that is, no local configuration
// change is in flight.
func (c *Core) CanReconfigure() bool { return c.change.data == nil }

// OwnChange returns the sequence number of the latest local configuration change, and whether it
// was ever sent to a leader. A change that is forgotten before being sent is never applied.
func (c *Core) OwnChange() (seq uint64, sent bool) { return c.change.origin.Seq, c.change.everSent }

func (o *ownChange) start(c *Core, r group.Reconfiguration) error {
	if o.data != nil {
		panic(fmt.Sprintf("change %d proposed while change %d is in flight", o.origin.Seq+1,
			o.origin.Seq))
	}
	*o = ownChange{
		origin:        group.Origin{Member: c.id, Boot: c.boot, Seq: o.origin.Seq + 1},
		expectedIndex: r.If,
	}
	var err error
	o.data, err = group.ProposedChange{Origin: o.origin, Reconfiguration: r}.Encode()
	return err
}

func (o *ownChange) send(c *Core, now Status) {
	if o.data == nil || o.sent && o.ticks <= c.electionTicks/2+1 {
		return
	}
	if now.Role == Leader && (o.sent || !c.acceptsChange()) {
		return // already in the leader's own log, or not acceptable yet
	}
	m := &raftpb.Message{Type: raftpb.MsgProp.Enum(), From: new(uint64(c.id)),
		Entries: []*raftpb.Entry{{Type: raftpb.EntryConfChangeV2.Enum(), Data: o.data}}}
	o.sent = c.node.Step(m) == nil && m.GetEntries()[0].GetType() == raftpb.EntryConfChangeV2
	o.everSent = o.everSent || o.sent
	o.ticks = 0
	c.changing = c.changing || now.Role == Leader
}

// acceptsChange reports whether the leader may append a configuration change. It must have applied
// an entry of its term and all earlier changes. Otherwise Raft would silently replace the change
// with an empty entry.
func (c *Core) acceptsChange() bool {
	return !c.changing && c.appliedTerm == c.known.Term && c.newestChange <= c.appliedPosition &&
		!c.config.IsJoint()
}

// leaveJoint makes the leader propose leaving a joint configuration, and reports whether the
// proposal was appended.
//
// Raft makes this proposal itself when an entry is applied, but drops it during a leadership
// transfer. If the transfer fails, there may be no further entry to trigger it again, so leaveJoint
// runs after every step. noteChanges must have seen all appended entries, or the proposal could be
// made twice.
func (c *Core) leaveJoint() bool {
	return c.config.IsJoint() && c.config.AutoLeave && c.known.Role == Leader &&
		c.appliedTerm == c.known.Term && c.newestChange <= c.appliedPosition &&
		c.node.ProposeConfChange(nil) == nil
}

// noteChanges records the last configuration change among the appended entries.
func (c *Core) noteChanges(entries []*raftpb.Entry) {
	for _, e := range entries {
		if e.GetType() != raftpb.EntryNormal {
			c.newestChange = group.Index(e.GetIndex())
		}
	}
}

// mustDrop reports whether the leader must drop m: a request from a non-member, or a read or
// configuration change that it cannot accept yet. The sender retries.
func (c *Core) mustDrop(m *raftpb.Message) bool {
	switch m.GetType() {
	case raftpb.MsgProp, raftpb.MsgReadIndex, raftpb.MsgTransferLeader:
	default:
		return false
	}
	if !c.config.Contains(group.MemberID(m.GetFrom())) {
		return true
	}
	if m.GetType() == raftpb.MsgReadIndex {
		// With a single voter, Raft responds immediately, even before an entry of its term is
		// committed and its commit index is known to be current (invariant R13).
		return len(c.config.Voters) == 1 && !c.config.IsJoint() && !c.Status().CommittedInTerm
	}
	for _, e := range m.GetEntries() {
		if e.GetType() == raftpb.EntryNormal {
			continue
		}
		if !c.acceptsChange() {
			return true
		}
		c.changing = true
	}
	return false
}

// CaughtUp reports, given the leader's Progress, whether a learner can be promoted without delaying
// writes. The learner must be active, replicating, and either at most DefaultInflightAppends/8
// entries or at most two ticks behind the leader. With pipelined batches, more entries than that
// can be in flight to a learner that keeps up.
func CaughtUp(all []Progress, leader, learner group.MemberID) bool {
	var first, it Progress
	for _, p := range all {
		switch p.Member {
		case leader:
			first = p
		case learner:
			it = p
		}
	}
	return it.Member != 0 && it.Active && it.Replicating &&
		(it.Recent || it.Match+DefaultInflightAppends/8 >= first.Match)
}

// decideChange returns the configuration that results from a change whose precondition holds, or
// the reason for rejecting it. It depends only on the position and the change.
func decideChange(
	at group.Position, c group.Reconfiguration, change *raftpb.ConfChangeV2,
) (group.Configuration, error) {
	if at.Config.IsJoint() {
		return at.Config, group.ErrReconfiguring
	}
	for _, id := range c.Remove {
		if !at.Config.Contains(id) {
			return at.Config, fmt.Errorf("remove member %s: %w", id, group.ErrNotMember)
		}
	}
	for _, id := range c.Add {
		if _, heard := at.Sessions[id]; !at.Config.Contains(id) ||
			!at.Config.IsVoter(id) && !heard {
			return at.Config, fmt.Errorf("promote member %s: %w", id, group.ErrNotStarted)
		}
	}
	switch witness := at.Config.Witness; {
	case c.RemoveWitness != 0 && c.RemoveWitness != witness:
		return at.Config, fmt.Errorf("remove witness %s: %w", c.RemoveWitness, group.ErrNotMember)
	case c.AddWitness != 0 && c.RemoveWitness != witness:
		return at.Config, fmt.Errorf("%w: the group already has witness %s", group.ErrBadChange,
			witness)
	}
	next, err := nextConfiguration(at.Config, change)
	switch {
	case len(votersAfter(at.Config, c)) == 0: // Raft would accept a witness as the only voter
		return at.Config, group.ErrNoVoters
	case err != nil:
		return at.Config, fmt.Errorf("%w: %w", group.ErrBadChange, err)
	case next.Witness != 0 && len(next.Voters) < 2:
		// The voter would depend on the witness, which a removed leader may have left engaged.
		return at.Config, fmt.Errorf("%w: a witness requires at least two voters; remove it in "+
			"the same change", group.ErrBadChange)
	case len(next.Members()) > group.MaxMembers:
		return at.Config, fmt.Errorf("%w: %d, the maximum is %d", group.ErrTooManyMembers,
			len(next.Members()), group.MaxMembers)
	}
	return next, nil
}

// votersAfter returns the voters after c is applied.
func votersAfter(now group.Configuration, c group.Reconfiguration) (voters []group.MemberID) {
	after := group.Configuration{
		Voters: c.Add, Learners: append(append([]group.MemberID(nil), c.Learn...), c.Remove...),
	}
	for _, id := range now.Voters {
		if !after.Contains(id) {
			voters = append(voters, id)
		}
	}
	return append(voters, c.Add...)
}

// nextConfiguration applies change to c using Raft's own rules.
func nextConfiguration(
	c group.Configuration, change *raftpb.ConfChangeV2,
) (group.Configuration, error) {
	changer := confchange.Changer{Tracker: tracker.MakeProgressTracker(1, 0)}
	cfg, progress, err := confchange.Restore(changer, c.ConfState())
	if err != nil {
		return c, err
	}
	changer.Tracker.Config, changer.Tracker.Progress = cfg, progress
	if change.LeaveJoint() {
		cfg, progress, err = changer.LeaveJoint()
	} else if autoLeave, ok := change.EnterJoint(); ok {
		cfg, progress, err = changer.EnterJoint(autoLeave, change.GetChanges()...)
	} else {
		cfg, progress, err = changer.Simple(change.GetChanges()...)
	}
	if err != nil {
		return c, err
	}
	changer.Tracker.Config, changer.Tracker.Progress = cfg, progress
	return group.ConfigurationOf(changer.Tracker.ConfState()), nil
}
