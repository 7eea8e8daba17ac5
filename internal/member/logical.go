package member

import (
	"cmp"
	"context"
	"net"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/feature/autopilot"
	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/internal/member/request"
	"github.com/kvorum/kvorum/internal/member/space"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
	"github.com/kvorum/kvorum/replica/transport"
)

// Logical makes a member part of a logical cluster; see package logical.
type Logical struct {
	// ID and Name identify the cluster.
	ID   uint64
	Name string
	// Port and Dial replace Config.PeerListeners and Config.PeerDialer.
	Port *transport.SharedPort
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Space replaces the quota and the auto-compaction of Config.Tuning, and may change. A change
	// must be followed by a signal on SpaceChanged.
	Space        func() space.Limits
	SpaceChanged <-chan struct{}
	// MaxLevel is upgrade.Coordinator.MaxLevel.
	MaxLevel func() uint64
	// Rehearsal reports whether the root was restored as a rehearsal.
	Rehearsal func() bool
	// SurveyLinks is monitor.Network.RootSurvey.
	SurveyLinks func(context.Context) monitor.LossyLinks
	// Autopilot replaces Config.Autopilot, and may change.
	Autopilot func() autopilot.Scope
	// WitnessPath is the machine's --witness, which is an alternative path to the record.
	WitnessPath string
	// WitnessModel is witnessctl.Config.Model.
	WitnessModel witnessctl.Model
	// CheckOpen can reject that authentication is disabled.
	CheckOpen func(context.Context) error
	// HoldLeases is leases.Service.Hold.
	HoldLeases <-chan struct{}
	// StoreFS wraps the file system of the database.
	StoreFS func(vfs.FS) vfs.FS
}

// Hosted gives the root's member access to the logical clusters of its machine. Its methods must be
// safe for concurrent use.
type Hosted interface {
	// Member returns the local member of a cluster, or the zero Handle. authorize decides whether a
	// client of the root, who may have been authenticated as its administrator, may read the
	// cluster's data.
	Member(cluster uint64) (member Handle, authorize func(authenticated bool) error)
	// Positions returns bootstrap.LogPosition.Clusters.
	Positions() map[uint64]bootstrap.ClusterPosition
}

// Handle refers to a Server without naming its type, so that the compiler cannot reach Server from
// Config. Otherwise, every package that uses a Config would compile the generic types of all the
// server's parts again. TestConfigsDoNotReachTheServer enforces this.
type Handle struct{ server any }

// Handle returns the Handle that refers to s.
func (s *Server) Handle() Handle { return Handle{s} }

// serverOf returns the Server to which h refers, or nil for the zero Handle.
func serverOf(h Handle) *Server {
	if h.server == nil {
		return nil
	}
	return h.server.(*Server)
}

// checkAuthDisable applies CheckOpen for a caller with the root role, and audits a rejection.
func (l *Logical) checkAuthDisable(ctx context.Context, guard *request.Guard) error {
	if err := guard.RequireAdmin(ctx); err != nil {
		return err
	}
	refusal := l.CheckOpen(ctx)
	if refusal == nil {
		return nil
	}
	end, err := guard.BeginAdmin(ctx, "AuthDisable")
	if err == nil {
		end(&refusal)
	}
	return cmp.Or(err, refusal)
}
