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
		return s.planDeletion(ctx, v, req)
	})
}

// planDeletion returns the entry that results from a request.
func (s *service) planDeletion(
	ctx context.Context, v *view, req *clusterspb.ClusterDeleteRequest,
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
	o := s.catalog.observe(ctx, statusQuery{Cluster: e.ID})
	next := o.deletion(e, time.Duration(req.KeepSeconds)*time.Second)
	next.Released, next.DisplacedBy = next.Released || req.ReleaseNames, 0
	return next, nil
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
		e, err := v.find(req.Name, deleted)
		if err == nil {
			return s.catalog.observe(ctx, statusQuery{Cluster: e.ID}).undeletion(e)
		}
		e, _ = v.find(req.Name, creating, active)
		if e != nil {
			return nil, rejected("logical cluster %s is not deleted", e.Name)
		}
		return nil, err
	})
}

// undeletion returns the entry that activates a deleted cluster again.
func (o *observation) undeletion(e *Entry) (*Entry, error) {
	tenant := e.TenantIn(o.sorted)
	if later := tenant.aheadOf(e); later != nil {
		return nil, rejected("its clients have seen higher revisions since a restore: run "+
			"\"kvorum cluster restore %x\" instead or, to let the revision decrease, first "+
			"stop those clients and run \"kvorum cluster delete %x --release-names\"",
			e.ID, later.ID)
	}
	e, _ = tenant.Restrict(e, o.sorted)
	// "kvorum recover" can restore the quorum from one copy.
	mayHaveCopy := len(o.possibleCopies(e)) > 0 ||
		len(unlisted(without(e.holders(), o.removed...), o.machines)) > 0
	switch other, _ := o.rival(e); {
	case other != nil:
		return nil, rejected("its name, port or TLS names are in use again: delete "+
			"logical cluster %s (%x) first", other.Name, other.ID)
	case slices.Equal(unlisted(e.holders(), o.machines), e.holders()):
		return nil, rejected("its data is on machines that have been removed (%s): add "+
			"them again with their clusters directories, or create it with --from-archive",
			strings.Join(e.holders(), ", "))
	case !mayHaveCopy:
		return nil, rejected("no machine has a copy of its data: run \"kvorum cluster restore "+
			"%x\", or create it with --from-snapshot", e.ID)
	case e.Released: // another tenant may have had its port since then
		return e.in(active), cmp.Or(o.checkFree(e), o.checkPortReuse(e, ""))
	}
	return e.in(active), o.checkFree(e)
}
