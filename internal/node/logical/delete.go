package logical

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/client/clusterspb"
)

// Delete implements clusterspb.ClustersServer.
func (s *service) Delete(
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
		return planDeletion(ctx, s.roster, v, req)
	})
}

// planDeletion returns the entry that results from a request.
func planDeletion(
	ctx context.Context, roster surveyor, v *view, req *clusterspb.ClusterDeleteRequest,
) (*Entry, error) {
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
	next := e.deletion(roster.survey(ctx, statusQuery{Cluster: e.ID}, nil),
		time.Duration(req.KeepSeconds)*time.Second)
	next.Released, next.DisplacedBy = next.Released || req.ReleaseNames, 0
	return next, nil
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
func (s *service) Undelete(
	ctx context.Context, req *clusterspb.ClusterUndeleteRequest,
) (_ *clusterspb.LogicalCluster, err error) {
	end, err := s.begin(ctx, "ClusterUndelete", "name", req.Name)
	if err != nil {
		return nil, err
	}
	defer end(&err)
	return s.changeAndSpread(ctx, func(v *view) (*Entry, error) {
		return planUndeletion(ctx, s.roster, v, req.Name)
	})
}

// planUndeletion returns the entry that activates the named cluster again.
func planUndeletion(ctx context.Context, roster surveyor, v *view, name string) (*Entry, error) {
	e, err := v.find(name, deleted)
	if err == nil {
		tenant := e.TenantIn(v.sorted)
		if later := tenant.aheadOf(e); later != nil {
			return nil, rejected("its clients have seen higher revisions since a restore: run "+
				"\"kvorum cluster restore %x\" instead or, to let the revision decrease, first "+
				"stop those clients and run \"kvorum cluster delete %x --release-names\"",
				e.ID, later.ID)
		}
		e, _ = tenant.Restrict(e, v.sorted)
		if other, _ := v.rival(e); other != nil {
			return nil, rejected("its name, port or TLS names are in use again: delete "+
				"logical cluster %s (%x) first", other.Name, other.ID)
		}
		if err := v.checkFree(e); err != nil {
			return nil, err
		}
		// "kvorum recover" can restore the quorum from one copy.
		if gone := roster.removedMachines(e); len(gone) == len(e.Machines) {
			return nil, rejected("its data is on machines that have been removed (%s): add "+
				"them again with their clusters directories, or create it with --from-archive",
				strings.Join(gone, ", "))
		}
		possible := without(e.holders(), v.removed...)
		for _, s := range roster.survey(ctx, statusQuery{Cluster: e.ID}, nil) {
			if !s.Clusters[e.ID].NoFiles && e.isHeldBy(s.name) {
				return e.in(active), nil
			}
			possible = without(possible, s.name)
		}
		if len(possible) == 0 {
			return nil, rejected("no machine has a copy of its data: run \"kvorum cluster restore "+
				"%x\", or create it with --from-snapshot", e.ID)
		}
		return e.in(active), nil
	}
	if e, _ = v.find(name, creating, active); e != nil {
		return nil, rejected("logical cluster %s is not deleted", e.Name)
	}
	return nil, err
}
