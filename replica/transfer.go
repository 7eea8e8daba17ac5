package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kvorum/kvorum/replica/core"
)

// TransferLeadership transfers leadership to the given member and waits until it is the leader. If
// to is zero, it picks the most up-to-date voter and accepts any new leader. It can be called on
// any member, but a follower must specify to. The request is retried until ctx is done.
//
// Proposals wait during a transfer. If it is called on the leader with a nonzero to, it therefore
// does not start one while the target is down or is receiving a snapshot.
func (m *Member) TransferLeadership(ctx context.Context, to MemberID) error {
	before := m.driver.Leadership()
	target, err := m.requestTransfer(ctx, to)
	for {
		if err != nil {
			return fmt.Errorf("transfer leadership: %w", err)
		}
		err = m.awaitLeader(ctx, func(leader MemberID) bool {
			return leader == target || leader != 0 && leader != before.Leader && to == 0
		})
		switch {
		case err == nil || errors.Is(err, ErrStopped):
			return err
		case ctx.Err() != nil:
			return fmt.Errorf("transfer leadership to %s: %w", target, err)
		}
		err = nil
		if m.driver.Leadership().Leader != 0 { // otherwise an election is in progress
			target, err = m.requestTransfer(ctx, to)
		}
	}
}

// requestTransfer requests a leadership transfer and returns the target, which is the most
// up-to-date voter if to is zero.
func (m *Member) requestTransfer(ctx context.Context, to MemberID) (MemberID, error) {
	if err := m.awaitReplication(ctx, to); err != nil {
		return 0, err
	}
	err := m.do(ctx, func(c *core.Core) []core.Event {
		if to == 0 {
			to = mostAdvanced(c.Progress(), m.cfg.ID)
		}
		if to == 0 {
			return nil
		}
		return []core.Event{core.TransferLeadership{To: to}}
	})
	switch {
	case err != nil:
		return 0, err // do not read to; the loop may still write it
	case to == 0:
		return 0, ErrNoSuccessor
	}
	return to, nil
}

// replicationChecksPerTick is how often awaitReplication checks a member's progress.
const replicationChecksPerTick = 10

// awaitReplication waits while this member is the leader and cannot stream entries to a voter.
func (m *Member) awaitReplication(ctx context.Context, to MemberID) error {
	if to == 0 || to == m.cfg.ID {
		return nil
	}
	for {
		var blocked bool
		err := m.do(ctx, func(c *core.Core) []core.Event {
			blocked = slices.ContainsFunc(c.Progress(), func(p core.Progress) bool {
				return p.Member == to && !p.Learner && !p.Replicating
			})
			return nil
		})
		if err != nil || !blocked {
			return err
		}
		select {
		case <-time.After(m.cfg.TickInterval / replicationChecksPerTick):
		case <-m.stop:
			return ErrStopped
		case <-ctx.Done():
			return fmt.Errorf("member %s is down or is receiving a snapshot: %w", to,
				context.Cause(ctx))
		}
	}
}

// awaitLeader waits until the leader satisfies is. It gives up after an election timeout, which is
// when Raft aborts a transfer.
func (m *Member) awaitLeader(ctx context.Context, is func(MemberID) bool) error {
	ctx, cancel := context.WithTimeout(ctx, m.electionTimeout())
	defer cancel()
	for {
		leader, changed := m.LeaderChanged()
		if is(leader) {
			return nil
		}
		if err := m.wait(ctx, changed); err != nil {
			return err
		}
	}
}

func mostAdvanced(all []core.Progress, self MemberID) MemberID {
	var best core.Progress
	for _, p := range all {
		if p.Member != self && !p.Learner && p.Active && (best.Member == 0 ||
			p.Match > best.Match) {
			best = p
		}
	}
	return best.Member
}
