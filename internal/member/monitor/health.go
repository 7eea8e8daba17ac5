package monitor

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/member/peerrpc"
	"github.com/kvorum/kvorum/replica"
)

// BundleReport is the kind of report with a member's part of "kvorum status --bundle".
const BundleReport = "bundle"

// LogicalFacts describes the logical clusters of a root, and the conditions of their machines.
// With beforeStop, their members run TestBeforeStop instead of SelfTest.
type LogicalFacts func(ctx context.Context, beforeStop bool) ([]health.Store, []health.Observation)

// ServeLogicalFacts includes logical clusters in the health of this cluster.
func (s *Service) ServeLogicalFacts(f LogicalFacts) { s.logicalFacts.Store(&f) }

// Health assesses the cluster and its logical clusters. It performs no authorization and needs no
// quorum.
func (s *Service) Health(ctx context.Context) health.Report {
	return health.Assess(s.gatherFacts(ctx, false))
}

// AnnounceStop returns the reasons not to stop this member's machine now. If there are none, the
// caller must stop it. The other machines do not count on this one from before the check, so two
// that check at the same time cannot rely on each other.
func (s *Service) AnnounceStop(ctx context.Context) []health.Obstacle {
	s.Inspector.SetStopping(true)
	facts := s.gatherFacts(ctx, true)
	obstacles := health.CanStop(facts, *facts.Root.Member(s.Local.ID().String()))
	s.Inspector.SetStopping(len(obstacles) == 0)
	return obstacles
}

// gatherFacts queries all machines. The periodic checks of the witness are seconds apart, so it is
// also tested before a stop, after which the quorum may depend on it.
func (s *Service) gatherFacts(ctx context.Context, beforeStop bool) health.Facts {
	var witnessErr error
	if beforeStop && s.Witness != nil {
		witnessErr = s.Witness.Verify()
	}
	ctx, cancel := context.WithTimeout(ctx, peerrpc.ReportTimeout)
	defer cancel()
	_, facts := s.survey(ctx, beforeStop)
	if witnessErr != nil && s.Local.Policy.HidesMachine {
		witnessErr = errors.New(Withheld)
	}
	if witnessErr != nil {
		facts.ObserveWitness(witnessErr.Error())
	}
	return facts
}

// survey queries all members and machines. The views are sorted by ID.
func (s *Service) survey(
	ctx context.Context, beforeStop bool,
) (views []MemberView, facts health.Facts) {
	var own MemberView
	var wait sync.WaitGroup
	wait.Go(func() { own = s.ownView(ctx, true) })
	if logical := s.logicalFacts.Load(); logical != nil {
		wait.Go(func() { facts.Logical, facts.Root.Observed = (*logical)(ctx, beforeStop) })
	}
	views = s.queryViews(ctx, true)
	wait.Wait()
	views = append(views, own)
	slices.SortFunc(views, func(a, b MemberView) int {
		return cmp.Or(len(a.ID)-len(b.ID), cmp.Compare(a.ID, b.ID))
	})
	rows := s.Local.Members()
	for i := range views {
		v := &views[i]
		// A member that has just joined does not know that it is a learner.
		for _, row := range rows {
			if row.ID.String() == v.ID {
				v.Learner, v.AutoPromote = row.IsLearner, row.IsLearner && row.AutoPromote
				if row.IsLearner && row.Replaces != 0 {
					v.Replaces = row.Replaces.String()
				}
			}
		}
		m := v.facts()
		m.ID, m.Learner, m.Joining, v.Facts = v.ID, v.Learner, v.AutoPromote, nil
		facts.Root.Members = append(facts.Root.Members, m)
	}
	return views, facts
}

// facts returns v.Facts, or derives them for a member that has sent none.
func (v MemberView) facts() health.Member {
	switch {
	case v.Facts != nil:
		return *v.Facts
	case v.Role == RoleUnknown && len(v.ClientURLs) == 0 && !v.hasDisk:
		return health.Absent(v.Name, health.NotStarted, "")
	case v.Role == RoleUnknown:
		m := health.Member{Name: v.Name}
		m.Observe(health.Unreached(v.Error, v.err))
		return m
	}
	// Before the cutover from etcd, the view is partial.
	return health.Member{
		Name: v.Name, Running: true, Leads: v.Role == replica.Leader.String(), HasLeader: true,
		Figures: health.Figures{APIVersion: v.Version},
	}
}
