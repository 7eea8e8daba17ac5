package logical

import (
	"cmp"
	"context"
	"fmt"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/maintenance"
	"github.com/kvorum/kvorum/internal/member/request"
	"github.com/kvorum/kvorum/internal/member/space"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
)

// Wiring is what Config.Open needs to attach the features to the member of a logical cluster.
type Wiring struct {
	// Name is the name of the cluster.
	Name string
	// Policies sets the decisions in which the member differs from the root's. It must be the last
	// feature, because it overrides the others.
	Policies member.Feature
	// WitnessModel is witnessctl.Config.Model, and WitnessPath the machine's --witness.
	WitnessModel witnessctl.Model
	WitnessPath  string
	// HasAutopilot and RootHasAutopilot report the current settings.
	HasAutopilot, RootHasAutopilot func() bool
}

// wiring describes the next run of the member. Its leases do not expire until hold is closed.
func (r *runner) wiring(hold <-chan struct{}) Wiring {
	return Wiring{
		Name: r.entry.Load().Name, WitnessModel: r.witnessModel, WitnessPath: r.cfg.Root.Witness,
		HasAutopilot: func() bool { return r.entry.Load().Autopilot },
		RootHasAutopilot: func() bool {
			root := r.roster.root()
			return root != nil && root.Space.Active()
		},
		Policies: func(a *member.Assembly) error {
			a.Space.Limits = func() space.Limits {
				return r.resources.spaceOf(r.entry.Load().Entry)
			}
			a.Space.Changed = r.changed
			a.Space.QuotaSetting = `the quota with "kvorum cluster update"`
			a.Leases.Hold = hold
			a.Cluster.RejectsChanges = true
			a.Upgrade.MaxLevel = r.roster.maxLevel
			a.Monitor.Meter.Network.SharedSurvey = r.roster.surveyLinks
			a.RepairsDatabase = func() bool { return true } // a tenant has no operator
			a.Accounts.CheckDisable = func(ctx context.Context) error {
				return r.checkAuthDisable(ctx, a.Auth)
			}
			return nil
		},
	}
}

// checkAuthDisable applies checkOpen for a caller with the root role, and audits a rejection.
func (r *runner) checkAuthDisable(ctx context.Context, guard *request.Guard) error {
	if err := guard.RequireAdmin(ctx); err != nil {
		return err
	}
	refusal := r.checkOpen(ctx)
	if refusal == nil {
		return nil
	}
	end, err := guard.BeginAdmin(ctx, "AuthDisable")
	if err == nil {
		end(&refusal)
	}
	return cmp.Or(err, refusal)
}

// RootFeature is the member.Feature that gives the root's member access to the logical clusters of
// its machine.
func (m *Machine) RootFeature(a *member.Assembly) error {
	a.Monitor.Hosted = m.Positions
	a.Snapshots.Hosted = m.snapshots
	a.CheckRestart = m.checkFiles
	return nil
}

// Positions returns bootstrap.LogPosition.Clusters.
func (m *Machine) Positions() map[uint64]bootstrap.ClusterPosition { return m.hosted.Positions() }

// snapshots implements maintenance.Snapshots.Hosted.
func (m *Machine) snapshots(cluster uint64) (*maintenance.Snapshots, func(bool) error) {
	in, e := m.gate.serving(cluster), m.catalog.view().entries[cluster]
	if in == nil {
		return nil, nil
	}
	return in.server.Snapshots, func(admin bool) error { return in.directAccess(e).check(admin) }
}

// checkFiles returns an error if a member that serves clients would not start again.
func (m *Machine) checkFiles() error {
	for _, e := range m.catalog.view().sorted {
		in := m.gate.serving(e.ID)
		if in == nil {
			continue
		}
		if err := in.server.CheckFiles(); err != nil {
			return fmt.Errorf("logical cluster %s: %w", e.Name, err)
		}
	}
	return nil
}
