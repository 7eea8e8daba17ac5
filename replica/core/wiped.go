package core

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// checkBlank screens messages to a member that has no state yet (invariant R24), and reports
// whether to drop m. The error wraps ErrWiped.
//
// A new member joins as a learner and is promoted after it catches up, so a voter without state
// must have lost its disk. It may have voted in this term or acknowledged committed entries, and
// would remember neither. Raft does not guard against this: it grants votes regardless of its own
// configuration. A member without state therefore never votes, and rejects a first snapshot in
// which it is a voter. The snapshot is rejected before it is installed, so that the check also
// holds after a restart.
func (c *Core) checkBlank(m *raftpb.Message) (drop bool, err error) {
	if !c.blank {
		return false, nil
	}
	switch m.GetType() {
	case raftpb.MsgVote, raftpb.MsgPreVote, raftpb.MsgTimeoutNow:
		return true, nil
	case raftpb.MsgHeartbeat:
		if commit := c.node.BasicStatus().GetCommit(); commit == 0 && m.GetCommit() > 0 {
			return true, fmt.Errorf("%w: leader %s expects it to have entry %d", ErrWiped,
				group.MemberID(m.GetFrom()), m.GetCommit())
		}
	case raftpb.MsgSnap:
		meta := m.GetSnapshot().GetMetadata()
		if group.ConfigurationOf(meta.GetConfState()).IsVoter(c.id) {
			return true, fmt.Errorf("%w: it is already a voter at index %d", ErrWiped,
				meta.GetIndex())
		}
	}
	return false, nil
}

// checkLearner detects at startup a learner that has lost its disk: the replicated state records a
// boot number for the learner that does not belong to its Raft log. The loss is first detected
// after a snapshot has been installed (see Core.installed), so the check must be repeated at every
// later start. Voters are exempt, because they never install such a snapshot and may have been
// produced by BeginAlone.
func checkLearner(id group.MemberID, boot uint64, pos group.Position) error {
	s, known := pos.Sessions[id]
	if !known || !pos.Config.Contains(id) || pos.Config.IsVoter(id) ||
		raftlog.FirstBoot(boot) <= s.Boot && s.Boot <= boot {
		return nil
	}
	return fmt.Errorf("%w: the state at index %d shows that it previously ran with another disk",
		ErrWiped,
		pos.Index)
}

// checkSessionUnused rejects a proposal that would count as applied already (invariant R62). That
// happens when a reverted member has received the batches of a lost boot, and restarts until it
// reaches that boot's number.
func (c *Core) checkSessionUnused() error {
	if s := c.session; s.Boot > c.boot || s.Boot == c.boot && s.Seq > c.own.origin.Seq {
		return fmt.Errorf("%w: the cluster has applied batch %d of this member's boot %d, which "+
			"its disk does not remember: %w", ErrBroken, s.Seq, s.Boot, ErrWiped)
	}
	return nil
}
