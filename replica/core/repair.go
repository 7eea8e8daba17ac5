package core

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
)

// The log and the vote make a member a voter. Its state is only a copy of their result, which any
// peer can supply. A member whose state has failed is therefore suspended instead of stopped
// (invariant R80). To Raft, it is a member that applies very slowly: it appends entries and grants
// votes. It starts no election, because it could not serve, and its configuration may be outdated.

// ErrStateFailed is the case of ErrBroken in which Apply has failed a Repairable state machine.
var ErrStateFailed = fmt.Errorf("%w", ErrBroken)

// Repairable is an optional interface of a state machine whose files can be replaced with a peer's.
type Repairable interface {
	// Failure returns the reason why the state cannot apply entries until Install or Repair has
	// replaced it, or nil. An error from Apply is not fatal if Failure then returns one. Failure
	// must be cheap and safe for concurrent use.
	Failure() error
	// Repair is like Install, but first passes the staged state to catchUp, which may apply entries
	// to it. After an error or a crash, the previous state remains.
	Repair(pos group.Position, catchUp func(group.StateMachine) error) error
}

type (
	// Suspend reports that the state machine has failed. The member starts no election until
	// Repaired, or until it has installed a snapshot.
	Suspend struct{}

	// StepDown makes a leader a follower in the same term, as a loss of quorum does. A suspended
	// leader that has no successor needs it before its state can skip entries. It has no effect on
	// the only voter, or on a member in another role.
	StepDown struct{}

	// Repaired reports the position after Applier.Repair.
	Repaired struct{ Position group.Position }
)

func (Suspend) event()  {}
func (StepDown) event() {}
func (Repaired) event() {}

// Failure returns the result of Repairable.Failure, or nil for any other state machine. It is safe
// for concurrent use.
func (a *Applier) Failure() error {
	if a.repairable == nil {
		return nil
	}
	return a.repairable.Failure()
}

// skipToLog moves the position of a failed state machine to the start of the log, if it is older.
func (a *Applier) skipToLog(log Log) error {
	pos := a.Position()
	first, err := log.FirstIndex()
	if err != nil || uint64(pos.Index)+1 >= first {
		return err
	}
	term, err := log.Term(first - 1)
	pos.Index, pos.Term = group.Index(first-1), group.Term(term)
	a.pos.Store(&pos)
	return err
}

// Repair replaces the state with a peer's, which is staged at pos. That entry must be committed,
// and durable in log. An older state is brought up to date first, so the position never decreases.
// An error is not fatal.
func (a *Applier) Repair(log Log, pos group.Position) error {
	a.flushing.Lock()
	defer a.flushing.Unlock()
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.repairable == nil {
		return fmt.Errorf("the state machine %T does not implement core.Repairable", a.state)
	}
	if term, err := log.Term(uint64(pos.Index)); err != nil || group.Term(term) != pos.Term {
		return fmt.Errorf("the copy is at entry %d of term %d, which the local Raft log lacks",
			pos.Index, pos.Term)
	}
	// A failed Apply may have written some of its entries, which clients have then seen.
	visible := max(a.Position().Index, a.state.Position().Index)
	err := a.repairable.Repair(pos, func(staged group.StateMachine) error {
		return NewReplay(staged).applyThrough(log, uint64(visible))
	})
	if err == nil {
		a.pos.Store(new(a.state.Position()))
	}
	return err
}

// campaign starts an election, unless the member is suspended.
func (c *Core) campaign() {
	if !c.suspended {
		_ = c.node.Campaign()
	}
}

// stepDown runs Raft's quorum check twice. The first one marks all peers as inactive, so the second
// one finds no quorum.
func (c *Core) stepDown() {
	for range 2 {
		// Raft accepts a local message only from one of its storage threads.
		_ = c.node.Step(&raftpb.Message{
			Type: raftpb.MsgCheckQuorum.Enum(), From: new(raft.LocalApplyThread),
		})
	}
}

// tickRaft advances Raft's clock. A suspended follower has no election timer, so it must forget a
// silent leader by other means. Raft would otherwise reject every vote request.
//
// A learner has no election timer either. It forgets the leader when the slowest voter would, so
// that it does not report a working group forever.
func (c *Core) tickRaft() {
	if c.known.Role != Leader && !c.config.IsVoter(c.id) &&
		c.sinceLeaderContact+1 >= 2*c.electionTicks {
		_ = c.node.ForgetLeader()
	}
	switch {
	case !c.suspended || c.known.Role == Leader:
		c.node.Tick()
	case c.sinceLeaderContact+1 >= c.electionTicks:
		_ = c.node.ForgetLeader()
	}
}

// repaired gives Raft the configuration of a repaired state. Raft accepts a whole configuration
// only from a snapshot beyond its commit index, so this takes the steps of joint consensus.
func (c *Core) repaired(p group.Position) error {
	if !sameConfiguration(c.config, p.Config) {
		now, want := c.config.ConfState(), p.Config.ConfState()
		leave := func() { now = c.node.ApplyConfChange(&raftpb.ConfChangeV2{}) }
		if c.config.IsJoint() {
			leave()
		}
		if p.Config.IsJoint() {
			c.enterJoint(now, &raftpb.ConfState{
				Voters: want.GetVotersOutgoing(), Learners: now.GetLearners(),
			})
			leave()
		}
		if now = c.enterJoint(now, want); !p.Config.IsJoint() {
			leave()
		}
		if got := group.ConfigurationOf(now); !sameConfiguration(got, p.Config) {
			return fmt.Errorf("%w: configuration mismatch after a repair: Raft has %+v, the state "+
				"machine has %+v", ErrBroken, got, p.Config)
		}
	}
	return c.installed(p)
}

// enterJoint moves Raft from the configuration now to a joint one with the members of want.
func (c *Core) enterJoint(now, want *raftpb.ConfState) *raftpb.ConfState {
	change := &raftpb.ConfChangeV2{Transition: raftpb.ConfChangeTransitionJointExplicit.Enum()}
	if want.GetAutoLeave() {
		change.Transition = raftpb.ConfChangeTransitionJointImplicit.Enum()
	}
	learners := slices.Concat(want.GetLearners(), want.GetLearnersNext())
	all := slices.Concat(now.GetVoters(), now.GetLearners(), want.GetVoters(), learners)
	for _, id := range all {
		kind := raftpb.ConfChangeRemoveNode
		if slices.Contains(want.GetVoters(), id) {
			kind = raftpb.ConfChangeAddNode
		} else if slices.Contains(learners, id) {
			kind = raftpb.ConfChangeAddLearnerNode
		}
		change.Changes = append(change.Changes,
			&raftpb.ConfChangeSingle{Type: kind.Enum(), NodeId: new(id)})
	}
	return c.node.ApplyConfChange(change)
}
