package logical

import (
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/api/etcd"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/util/level"
)

const (
	// pollInterval is the first delay between two surveys of a request that waits for machines, and
	// maxPollInterval the longest.
	pollInterval    = 5 * time.Millisecond
	maxPollInterval = 250 * time.Millisecond
	// spreadTimeout limits the wait for the machines to act on a changed entry.
	spreadTimeout = 3 * time.Second
)

// Service is kvorum.v1.Clusters and kvorum.v1.ClusterMaintenance.
type Service interface {
	clusterspb.ClustersServer
	clusterspb.ClusterMaintenanceServer
}

// service implements Service.
type service struct {
	clusterspb.UnimplementedClustersServer
	clusterspb.UnimplementedClusterMaintenanceServer

	env
	root      *member.Server
	catalog   *catalog
	resources *resources
	monitor   *Monitor
}

// begin authorizes and audits a request. Unless it returns an error, the caller must defer end with
// the address of its own error.
func (s *service) begin(
	ctx context.Context, operation string, arguments ...any,
) (end func(*error), err error) {
	if err := s.root.Requests.RequireFeatureLevel(ctx, level.Catalog); err != nil {
		return nil, etcd.Status(err)
	}
	audited, err := s.root.Auth.BeginAdmin(ctx, operation, arguments...)
	if err != nil {
		return nil, etcd.Status(err)
	}
	return func(err *error) {
		audited(err)
		*err = etcd.Status(*err)
	}, nil
}

// List implements clusterspb.ClustersServer.
func (s *service) List(
	ctx context.Context, req *clusterspb.ClusterListRequest,
) (_ *clusterspb.ClusterListResponse, err error) {
	if err := s.root.Auth.RequireAdmin(ctx); err != nil {
		return nil, etcd.Status(err)
	}
	if req.Name != "" { // a failure of the audit log must not hide the status
		end, failed := s.root.Auth.Audit.Begin(ctx, "ClusterStatus", "name", req.Name)
		if failed == nil {
			defer end(&err)
		}
	}
	return s.monitor.Status(ctx, req)
}

// Move implements clusterspb.ClustersServer.
func (s *service) Move(
	ctx context.Context, req *clusterspb.ClusterMoveRequest,
) (_ *clusterspb.LogicalCluster, err error) {
	end, err := s.begin(ctx, "ClusterMove", "name", req.Name, "machines", req.Machines)
	if err != nil {
		return nil, err
	}
	defer end(&err)
	return s.changeAndSpread(ctx, func(v *view) (*Entry, error) {
		e, err := v.find(req.Name, active)
		if err != nil {
			return nil, err
		}
		if err := s.planner(ctx, v, e).check(req.Machines, e.Machines); err != nil {
			return nil, err
		}
		next := e.movedTo(req.Machines)
		next.Placed = false
		return next, s.checkMove(ctx, e, next)
	})
}

// planner returns the planner for a running cluster.
func (s *service) planner(ctx context.Context, v *view, e *Entry) *planner {
	machines := s.roster.survey(ctx, statusQuery{Cluster: e.ID, Capacity: true}, nil)
	return newPlanner(v, machines, e, sizeOf(e, machines))
}

// checkMove rejects a move that cannot begin, because the entry must keep naming the machines that
// have the data.
func (s *service) checkMove(ctx context.Context, e, next *Entry) error {
	if len(without(e.Machines, next.Machines...)) == 0 {
		return nil
	}
	// A leader that this machine cannot reach may still have its followers.
	machines, _ := s.roster.await(ctx, e, spreadTimeout, hasLeader)
	isLed := func(m *machineStatus) bool { return m.Clusters[e.ID].Member.GetHasLeader() }
	if !slices.ContainsFunc(machines, isLed) {
		return rejected("logical cluster %s has no leader, so its data cannot be copied: "+
			"start its machines (%s) or, if their data is lost, run \"kvorum recover --all\"",
			e.Name, strings.Join(e.Machines, ", "))
	}
	return nil
}

// changeAndSpread changes an entry, and returns the cluster once the machines that respond have
// acted on the change, or after spreadTimeout.
func (s *service) changeAndSpread(
	ctx context.Context, edit func(*view) (*Entry, error),
) (*clusterspb.LogicalCluster, error) {
	e, err := s.catalog.change(ctx, edit)
	if err != nil {
		return nil, err
	}
	machines, _ := s.roster.await(ctx, e, spreadTimeout, hasSpread)
	return s.monitor.describe(e, machines), nil
}

// These errors reject a request. Nothing has changed when one of them is returned.

func invalid(format string, args ...any) error {
	return status.Errorf(codes.InvalidArgument, format, args...)
}

func exists(format string, args ...any) error {
	return status.Errorf(codes.AlreadyExists, format, args...)
}

func rejected(format string, args ...any) error {
	return status.Errorf(codes.FailedPrecondition, format, args...)
}

func notFound(name string) error {
	return status.Errorf(codes.NotFound, "logical cluster %.80q not found: run \"kvorum cluster "+
		"list --deleted\" to see all of them", name)
}

// isRejection reports whether err is one of the errors above.
func isRejection(err error) bool {
	code := status.Code(err)
	return code == codes.InvalidArgument || code == codes.AlreadyExists ||
		code == codes.FailedPrecondition || code == codes.NotFound
}

// message returns the text of an error without its gRPC code.
func message(err error) string { return status.Convert(err).Message() }
