package membership

import (
	"context"
	"errors"
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/quorum"
	"github.com/kvorum/kvorum/internal/raft/voting"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// Errors that reject a membership change, in addition to those of package store. The texts of
// ErrNotEnoughStarted and ErrLearnerNotReady are metric label values.
var (
	// ErrNotEnoughStarted is returned if too few started members would remain for a quorum.
	ErrNotEnoughStarted = errors.New("not enough started members")
	// ErrUnhealthy is returned when too few members are connected for a change to be
	// safe.
	ErrUnhealthy = quorum.ErrUnhealthy
	// ErrLearnerNotReady is returned for a learner that has not caught up yet.
	ErrLearnerNotReady = errors.New("learner has not caught up")
)

const (
	// healthInterval is how long a member must have been connected to count as healthy, as in etcd.
	healthInterval = 5 * time.Second
	// readyPercent is the share of the leader's log that a learner needs for Promote to accept it,
	// as in etcd.
	readyPercent = 90
)

// The rules in this file reproduce etcd's errors, on which scripts and etcd's tests depend. They
// trust open connections, so it is Cluster.CheckQuorum that protects the quorum.

// votersOf counts the voters, including auto-promote learners, and how many of them have started.
// The member whose ID is except is not counted.
func votersOf(rows []store.Member, except group.MemberID) (voters, started int) {
	for _, m := range rows {
		if m.ID == except || m.IsManualLearner() {
			continue
		}
		voters++
		if !m.Pending() {
			started++
		}
	}
	return voters, started
}

// connected counts this member and the voters to which it has been connected for healthInterval.
func (k Manager) connected() (n int) {
	since := time.Now().Add(-healthInterval)
	for _, m := range k.MemberTable().Rows {
		if m.IsManualLearner() {
			continue
		}
		if m.ID == k.ID() {
			n++
		} else if at := k.ConnectedSince(m.ID); !at.IsZero() && at.Before(since) {
			n++
		}
	}
	return n
}

// mayAdd applies etcd's --strict-reconfig-check rules to adding a member.
func (k Manager) mayAdd(learner bool) error {
	if !k.StrictReconfig {
		return nil
	}
	voters, started := votersOf(k.MemberTable().Rows, 0)
	if !learner && started < voting.Quorum(voters+1) && (started != 1 || voters != 1) {
		return ErrNotEnoughStarted
	}
	if voters > 1 && k.connected() < voting.Quorum(voters+1) {
		return ErrUnhealthy
	}
	return nil
}

// mayRemove applies etcd's --strict-reconfig-check rules to removing a member.
func (k Manager) mayRemove(id group.MemberID) error {
	table := k.MemberTable()
	m, found := table.Lookup(id)
	if !k.StrictReconfig || found && m.IsManualLearner() {
		return nil
	}
	voters, started := votersOf(table.Rows, id)
	if started < voting.Quorum(voters) {
		return ErrNotEnoughStarted
	}
	if id != k.ID() && k.ConnectedSince(id).IsZero() {
		return nil // the member is down, so it is not part of the active quorum
	}
	all, _ := votersOf(table.Rows, 0)
	if k.connected()-1 < voting.Quorum(all-1) {
		return ErrUnhealthy
	}
	return nil
}

// mayPromote rejects the promotion of a member that is not a learner or has not caught up.
func (k Manager) mayPromote(ctx context.Context, id group.MemberID) error {
	leader, all, err := k.Progress(ctx)
	if err != nil {
		return err
	}
	var learnerProgress, leaderProgress core.Progress
	for _, p := range all {
		switch p.Member {
		case id:
			learnerProgress = p
		case leader:
			leaderProgress = p
		}
	}
	table := k.MemberTable()
	m, found := table.Lookup(id)
	voters, started := votersOf(table.Rows, 0)
	switch {
	case learnerProgress.Member == 0:
		return store.ErrMemberNotFound
	case learnerProgress.Match*100 < leaderProgress.Match*readyPercent:
		return ErrLearnerNotReady
	case found && !m.IsManualLearner():
		return store.ErrMemberNotLearner // it is listed as a voter, and is promoted automatically
	case k.StrictReconfig && started+1 < voting.Quorum(voters+1):
		return ErrNotEnoughStarted
	}
	return nil
}
