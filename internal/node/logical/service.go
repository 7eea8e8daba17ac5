package logical

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/api/etcd"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/util/retry"
)

const (
	// pollInterval is the first delay between two surveys of a request that waits for machines, and
	// maxPollInterval the longest.
	pollInterval    = 5 * time.Millisecond
	maxPollInterval = 250 * time.Millisecond
	// spreadTimeout limits the wait for the machines to act on a changed entry.
	spreadTimeout = 3 * time.Second
)

// service implements kvorum.v1.Clusters and kvorum.v1.ClusterMaintenance.
type service struct {
	clusterspb.UnimplementedClustersServer
	clusterspb.UnimplementedClusterMaintenanceServer
	*Machine
}

// Service returns the gRPC service for the root's client port. It must not be called before Attach.
func (m *Machine) Service() clusterspb.ClustersServer { return service{Machine: m} }

// Maintenance is like Service for the maintenance of clusters.
func (m *Machine) Maintenance() clusterspb.ClusterMaintenanceServer { return service{Machine: m} }

// begin authorizes and audits a request. Unless it returns an error, the caller must defer end with
// the address of its own error.
func (s service) begin(
	ctx context.Context, operation string, arguments ...any,
) (end func(*error), err error) {
	root := s.root.Load()
	if err := root.Requests.RequireFeatureLevel(ctx, command.CatalogLevel); err != nil {
		return nil, etcd.Status(err)
	}
	audited, err := root.Auth.BeginAdmin(ctx, operation, arguments...)
	if err != nil {
		return nil, etcd.Status(err)
	}
	return func(err *error) {
		audited(err)
		*err = etcd.Status(*err)
	}, nil
}

// List implements clusterspb.ClustersServer.
func (s service) List(
	ctx context.Context, req *clusterspb.ClusterListRequest,
) (_ *clusterspb.ClusterListResponse, err error) {
	root := s.root.Load()
	if err := root.Auth.RequireAdmin(ctx); err != nil {
		return nil, etcd.Status(err)
	}
	if req.Name != "" { // a failure of the audit log must not hide the status
		end, failed := root.Auth.Audit.Begin(ctx, "ClusterStatus", "name", req.Name)
		if failed == nil {
			defer end(&err)
		}
	}
	return s.Status(ctx, req)
}

// Delete implements clusterspb.ClustersServer.
func (s service) Delete(
	ctx context.Context, req *clusterspb.ClusterDeleteRequest,
) (_ *clusterspb.LogicalCluster, err error) {
	end, err := s.begin(ctx, "ClusterDelete", "name", req.Name, "keep_seconds", req.KeepSeconds,
		"release_names", req.ReleaseNames)
	if err != nil {
		return nil, err
	}
	defer end(&err)
	if req.KeepSeconds < 0 || req.KeepSeconds > maxSeconds {
		return nil, invalid("the time to keep the data is out of range: use at most 10 years")
	}
	return s.changeAndSpread(ctx, func(v *view) (*Entry, error) {
		phases := []phase{creating, active, deleted}
		if req.ReleaseNames {
			phases = append(phases, purged)
		}
		e, err := v.find(req.Name, phases...)
		if err != nil {
			return nil, err
		}
		if old := v.entries[e.Replaces]; old != nil && old.ReplacedBy == e.ID {
			return nil, rejected("the restore of logical cluster %s is completing, and can no "+
				"longer be canceled: see \"kvorum cluster status %[1]s\"", e.Name)
		}
		// With these options, the request may be a repetition for an earlier cluster of that name.
		if i := slices.IndexFunc(v.sorted, func(old *Entry) bool {
			return old.Name == req.Name && !old.live() && slices.Contains(phases, old.Phase)
		}); i >= 0 && e.live() && (req.KeepSeconds != 0 || req.ReleaseNames) {
			return nil, invalid("%s names a running cluster (%x) and a deleted one (%x): specify "+
				"the ID instead", req.Name, e.ID, v.sorted[i].ID)
		}
		next := e.deletion(s.survey(ctx, statusQuery{Cluster: e.ID}, nil),
			time.Duration(req.KeepSeconds)*time.Second)
		next.Released = next.Released || req.ReleaseNames
		return next, nil
	})
}

// deletion returns the entry that deletes a cluster. If keep is 0, the time to keep its data is
// that of an earlier deletion, or else the default.
func (e *Entry) deletion(machines []*machineStatus, keep time.Duration) *Entry {
	next := e.in(e.Phase)
	switch {
	case e.Phase == creating: // it has never served a client
		next = e.in(purged)
		next.KeepUntil = time.Now().UTC()
	case e.Phase == active || e.Phase == deleted && keep != 0:
		next.Phase, next.Keep = deleted, cmp.Or(keep, DefaultKeep)
		next.KeepUntil = time.Now().UTC().Add(next.Keep)
	}
	next.LastRevision = archiveProgressOf(e, machines).Revision
	if e.Phase != active {
		return next
	}
	leader := leaderOf(e, machines)
	switch next.EndUnknown = leader == nil; {
	case hasMoved(e, machines):
		return next.settled(machines)
	case leader != nil && e.MovingFrom == nil && !leader.Clusters[e.ID].Member.Settled:
		return next.movedTo(e.Machines) // a member is being replaced, which must be resumed
	}
	return next
}

// Undelete implements clusterspb.ClustersServer.
func (s service) Undelete(
	ctx context.Context, req *clusterspb.ClusterUndeleteRequest,
) (_ *clusterspb.LogicalCluster, err error) {
	end, err := s.begin(ctx, "ClusterUndelete", "name", req.Name)
	if err != nil {
		return nil, err
	}
	defer end(&err)
	return s.changeAndSpread(ctx, func(v *view) (*Entry, error) {
		e, err := v.find(req.Name, deleted)
		if err == nil {
			if other, _ := v.rival(e); other != nil {
				return nil, rejected("its name, port or TLS names are in use again: delete "+
					"logical cluster %s (%x) first", other.Name, other.ID)
			}
			if err := v.checkFree(e); err != nil {
				return nil, err
			}
			if gone := s.removedMachines(e); 2*len(gone) >= len(e.Machines) {
				return nil, rejected("its data is on machines that have been removed (%s): add "+
					"them again with their clusters directories, or create it with --from-archive",
					strings.Join(gone, ", "))
			}
			return e.in(active), nil
		}
		if e, _ = v.find(req.Name, creating, active); e != nil {
			return nil, rejected("logical cluster %s is not deleted", e.Name)
		}
		return nil, err
	})
}

// Move implements clusterspb.ClustersServer.
func (s service) Move(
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
func (m *Machine) planner(ctx context.Context, v *view, e *Entry) *planner {
	machines := m.survey(ctx, statusQuery{Cluster: e.ID, Capacity: true}, nil)
	return newPlanner(v, machines, e, sizeOf(e, machines))
}

// checkMove rejects a move that cannot begin, because the entry must keep naming the machines that
// have the data.
func (m *Machine) checkMove(ctx context.Context, e, next *Entry) error {
	if len(without(e.Machines, next.Machines...)) > 0 && !m.awaitLeader(ctx, e) {
		return rejected("logical cluster %s has no leader, so its data cannot be copied: "+
			"start its machines (%s) or, if their data is lost, run \"kvorum recover --all\"",
			e.Name, strings.Join(e.Machines, ", "))
	}
	return nil
}

// awaitLeader reports whether a cluster has a leader, or elects one within spreadTimeout.
func (m *Machine) awaitLeader(ctx context.Context, e *Entry) bool {
	_, ok := m.await(ctx, e, spreadTimeout, hasLeader)
	return ok
}

// await queries the machines about a cluster until a condition holds, or until the timeout. It
// returns their last responses.
func (m *Machine) await(
	ctx context.Context, e *Entry, timeout time.Duration, holds func(*Entry, []*machineStatus) bool,
) (machines []*machineStatus, ok bool) {
	backoff := retry.Backoff{Min: pollInterval, Max: 4 * pollInterval}
	for giveUp := time.Now().Add(timeout); ; {
		machines = m.survey(ctx, statusQuery{Cluster: e.ID}, nil)
		if ok = holds(e, machines); ok || time.Now().After(giveUp) || !backoff.Wait(ctx) {
			return machines, ok
		}
	}
}

// changeAndSpread changes an entry, and returns the cluster once the machines that respond have
// acted on the change, or after spreadTimeout.
func (m *Machine) changeAndSpread(
	ctx context.Context, edit func(*view) (*Entry, error),
) (*clusterspb.LogicalCluster, error) {
	e, err := m.change(ctx, edit)
	if err != nil {
		return nil, err
	}
	machines, _ := m.await(ctx, e, spreadTimeout, hasSpread)
	return m.describe(e, machines), nil
}

func hasSpread(e *Entry, machines []*machineStatus) bool {
	return !slices.ContainsFunc(machines, func(s *machineStatus) bool {
		return s.err == nil && s.Clusters[e.ID].Version < e.Version
	})
}

// requireSettingsLevel rejects a setting that a machine with release 0.3.0 would ignore.
func (m *Machine) requireSettingsLevel(setting string) error {
	if m.root.Load().Local.FeatureLevel() < settingsLevel {
		return rejected("%s requires feature level %d: upgrade and start all members, and run "+
			"them without --hold-upgrade", setting, settingsLevel)
	}
	return nil
}
