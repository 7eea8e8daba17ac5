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
	"github.com/kvorum/kvorum/internal/server"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/internal/util/retry"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

const (
	// pollInterval is the first delay between two surveys of a request that waits for machines, and
	// maxPollInterval the longest.
	pollInterval    = 5 * time.Millisecond
	maxPollInterval = 250 * time.Millisecond
	// spreadTimeout limits the wait for the machines to act on a changed entry.
	spreadTimeout = 3 * time.Second
)

// service implements kvorum.v1.Clusters.
type service struct {
	clusterspb.UnimplementedClustersServer
	*Machine
}

// Service returns the gRPC service for the root's client port. It must not be called before Attach.
func (m *Machine) Service() clusterspb.ClustersServer { return service{Machine: m} }

// begin authorizes and audits a request that changes the catalog. Unless it returns an error, the
// caller must defer end with the address of its own error.
func (s service) begin(
	ctx context.Context, operation string, arguments ...any,
) (end func(*error), err error) {
	audited, err := s.root.Load().BeginAdmin(ctx, command.CatalogLevel, operation, arguments...)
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
) (*clusterspb.ClusterListResponse, error) {
	if err := s.root.Load().RequireAdmin(ctx); err != nil {
		return nil, etcd.Status(err)
	}
	return s.Status(ctx, req)
}

// Update implements clusterspb.ClustersServer.
func (s service) Update(
	ctx context.Context, req *clusterspb.ClusterUpdateRequest,
) (_ *clusterspb.LogicalCluster, err error) {
	arguments := []any{"name", req.Name}
	if req.QuotaBytes != nil {
		arguments = append(arguments, "quota_bytes", *req.QuotaBytes)
	}
	if req.CompactionSeconds != nil {
		arguments = append(arguments, "compaction_seconds", *req.CompactionSeconds)
	}
	end, err := s.begin(ctx, "ClusterUpdate", arguments...)
	if err != nil {
		return nil, err
	}
	defer end(&err)
	return s.changeAndSpread(ctx, func(v *view) (*Entry, error) {
		e, err := v.find(req.Name, active)
		if err != nil {
			return nil, err
		}
		next := *e
		if err := next.setSpace(req.QuotaBytes, req.CompactionSeconds); err != nil {
			return nil, err
		}
		return &next, s.checkQuota(ctx, e, &next)
	})
}

// checkQuota rejects a lower quota that would stop the cluster's writes at once.
func (m *Machine) checkQuota(ctx context.Context, e, next *Entry) error {
	quotaOf := func(e *Entry) int64 {
		return cmp.Or(m.spaceOf(e).QuotaBytes, server.DefaultQuotaBytes)
	}
	old, quota := quotaOf(e), quotaOf(next)
	if quota < 0 || old >= 0 && quota >= old {
		return nil
	}
	machines := m.survey(ctx, statusQuery{Cluster: e.ID}, nil)
	if !hasLeader(e, machines) {
		return rejected("logical cluster %s has no leader, so its size is unknown: lower the "+
			"quota once it is available", e.Name)
	}
	for _, s := range machines {
		if size := s.Clusters[e.ID].Member.GetSizeBytes(); size >= quota {
			return rejected("logical cluster %s holds %s, which a quota of %s does not allow: "+
				"delete keys and compact first", e.Name, budget.FormatSize(size),
				budget.FormatSize(quota))
		}
	}
	return nil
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
	keep := cmp.Or(time.Duration(req.KeepSeconds)*time.Second, DefaultKeep)
	return s.changeAndSpread(ctx, func(v *view) (*Entry, error) {
		phases := []phase{creating, active, deleted}
		if req.ReleaseNames {
			phases = append(phases, purged)
		}
		e, err := v.find(req.Name, phases...)
		if err != nil {
			return nil, err
		}
		// With these options, the request may be a repetition for an earlier cluster of that name.
		if i := slices.IndexFunc(v.sorted, func(old *Entry) bool {
			return old.Name == req.Name && !old.live() && slices.Contains(phases, old.Phase)
		}); i >= 0 && e.live() && (req.KeepSeconds != 0 || req.ReleaseNames) {
			return nil, invalid("%s names a running cluster (%x) and a deleted one (%x): specify "+
				"the ID instead", req.Name, e.ID, v.sorted[i].ID)
		}
		next := e.in(e.Phase)
		switch {
		case e.Phase == creating: // it has never served a client
			next = e.in(purged)
			next.KeepUntil = time.Now().UTC()
		case e.Phase == active || e.Phase == deleted && req.KeepSeconds != 0:
			next.Phase, next.Keep, next.KeepUntil = deleted, keep, time.Now().UTC().Add(keep)
		}
		machines := s.survey(ctx, statusQuery{Cluster: e.ID}, nil)
		next.LastRevision = archiveProgressOf(e, machines).Revision
		if e.Phase == active {
			next.EndUnknown = !hasLeader(e, machines)
		}
		if hasMoved(e, machines) {
			next.MovingFrom = nil
		}
		next.Released = next.Released || req.ReleaseNames
		return next, nil
	})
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
			if err := v.checkFree(e); err != nil {
				problem, _, _ := strings.Cut(message(err), ": ") // the remedy is for a creation
				return nil, rejected("its name, port or TLS names are in use again; delete the "+
					"other cluster first (%s)", problem)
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
	machines := s.survey(ctx, statusQuery{}, nil)
	return s.changeAndSpread(ctx, func(v *view) (*Entry, error) {
		e, err := v.find(req.Name, active)
		if err != nil {
			return nil, err
		}
		next := e.movedTo(req.Machines)
		if err := newPlanner(v, machines, e.ID).check(req.Machines, e.Machines); err != nil {
			return nil, err
		}
		// The entry must keep naming the machines that have the data.
		if slices.ContainsFunc(e.Machines, func(name string) bool { return !next.usesAny(name) }) &&
			!s.awaitLeader(ctx, e) {
			return nil, rejected("logical cluster %s has no leader, so its data cannot be copied: "+
				"start its machines (%s) or, if their data is lost, delete the cluster and "+
				"restore it", e.Name, strings.Join(e.Machines, ", "))
		}
		return next, nil
	})
}

// awaitLeader reports whether a cluster has a leader, or elects one within spreadTimeout.
func (m *Machine) awaitLeader(ctx context.Context, e *Entry) bool {
	backoff := retry.Backoff{Min: pollInterval, Max: maxPollInterval}
	giveUp := time.Now().Add(spreadTimeout)
	for !hasLeader(e, m.survey(ctx, statusQuery{Cluster: e.ID}, nil)) {
		if time.Now().After(giveUp) || !backoff.Wait(ctx) {
			return false
		}
	}
	return true
}

// Drain implements clusterspb.ClustersServer.
func (s service) Drain(
	ctx context.Context, req *clusterspb.ClusterDrainRequest,
) (_ *clusterspb.ClusterDrainResponse, err error) {
	end, err := s.begin(ctx, "ClusterDrain", "machine", req.Machine, "undo", req.Undo)
	if err != nil {
		return nil, err
	}
	defer end(&err)
	machines := s.survey(ctx, statusQuery{}, nil)
	err = s.changeRecord(ctx, func(v *view) (uint64, any, error) {
		drained, err := planDrain(v, machines, req)
		return drainedRecord, drained, err
	})
	return &clusterspb.ClusterDrainResponse{}, err
}

// planDrain returns the drained machines after a request. It rejects a drain that could not finish.
func planDrain(
	v *view, machines []*machineStatus, req *clusterspb.ClusterDrainRequest,
) ([]string, error) {
	name := req.Machine
	drained := slices.DeleteFunc(append([]string{}, v.drained...), func(d string) bool {
		return d == name
	})
	known := len(drained) < len(v.drained) ||
		slices.ContainsFunc(machines, func(s *machineStatus) bool { return s.name == name }) ||
		slices.ContainsFunc(v.sorted, func(e *Entry) bool {
			return e.Phase != purged && slices.Contains(e.Machines, name)
		})
	if !known {
		return nil, invalid("machine %.80q is not a member of the root: run \"kvorum cluster "+
			"machines\" to see the names", name)
	}
	if req.Undo {
		return drained, nil
	}
	drained = append(drained, name)
	p := newPlanner(newView(v.entries, drained), machines, 0)
	p.excluded[name] = "would be drained"
	for _, e := range v.sorted {
		if !e.usesAny(name) {
			continue
		}
		if _, err := p.evacuate(e, drained); err != nil {
			return nil, rejected("logical cluster %s cannot be moved: %s", e.Name, message(err))
		}
	}
	return drained, nil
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
	backoff := retry.Backoff{Min: pollInterval, Max: 4 * pollInterval}
	for giveUp := time.Now().Add(spreadTimeout); ; {
		machines := m.survey(ctx, statusQuery{Cluster: e.ID}, nil)
		behind := slices.ContainsFunc(machines, func(s *machineStatus) bool {
			return s.err == nil && s.Clusters[e.ID].Version < e.Version
		})
		if !behind || time.Now().After(giveUp) || !backoff.Wait(ctx) {
			return m.describe(e, machines), nil
		}
	}
}

// checkLost rejects the removal of a stopped machine whose data a cluster without a leader may
// need.
func checkLost(v *view, machines []*machineStatus, machine string) error {
	for _, e := range v.sorted {
		if e.Phase == active && !hasLeader(e, machines) && slices.Contains(e.holders(), machine) {
			return rejected("logical cluster %s has no leader, and may need the data of member "+
				"%s: start the member or, if its data is lost, run \"kvorum cluster delete %[1]s\" "+
				"and restore the cluster", e.Name, machine)
		}
	}
	return nil
}

// checkKept rejects the removal of a machine without which a cluster could not be undeleted. That
// lasts until the data is erased, which can be after KeepUntil, or is given up with "--keep 1s".
func (m *Machine) checkKept(v *view, machine string) error {
	for _, e := range v.sorted {
		if e.Phase == deleted && e.Keep != time.Second && slices.Contains(e.holders(), machine) &&
			(e.MovingFrom != nil || 2*(len(m.removedMachines(e))+1) >= len(e.Machines)) {
			return rejected("deleted logical cluster %s cannot be undeleted without member %s: "+
				"run \"kvorum cluster undelete %x\" and drain the member, or give up the data "+
				"with \"kvorum cluster delete %[3]x --keep 1s\"", e.Name, machine, e.ID)
		}
	}
	return nil
}

// removedMachines returns the machines of a cluster that are no longer members of the root.
func (m *Machine) removedMachines(e *Entry) []string {
	known := m.peerURLs()
	return slices.DeleteFunc(slices.Clone(e.Machines), func(name string) bool {
		return known[name] != nil
	})
}

// CheckRemoval is the root's server.Config.CheckRemoval.
func (m *Machine) CheckRemoval(ctx context.Context, machine string, running bool) error {
	v := m.view.Load()
	if len(v.entries) == 0 {
		return nil
	}
	if !running {
		return cmp.Or(checkLost(v, m.survey(ctx, statusQuery{All: true}, nil), machine),
			m.checkKept(v, machine))
	}
	// During a move, the machine has members that the entries no longer list.
	var hosted map[uint64]clusterStatus
	for _, s := range m.survey(ctx, statusQuery{All: true}, []string{machine}) {
		if hosted = s.Clusters; s.err != nil {
			return rejected("member %s did not report its logical clusters (%v): retry, or stop "+
				"it first", machine, s.err)
		}
	}
	var names []string
	for _, e := range v.sorted {
		if e.usesAny(machine) || hosted[e.ID].Member != nil {
			names = append(names, e.Name)
		}
	}
	if len(names) == 0 {
		return m.checkKept(v, machine)
	}
	return rejected("member %s hosts %s (%s): run \"kvorum cluster drain %s\" first", machine,
		textutil.Pluralize(len(names), "logical cluster"),
		command.Shorten(strings.Join(names, ", ")), machine)
}
