package logical

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/member/space"
	"github.com/kvorum/kvorum/internal/raft/quorum"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/replica/group"
)

// Update implements clusterspb.ClustersServer.
func (s *service) Update(
	ctx context.Context, req *clusterspb.ClusterUpdateRequest,
) (_ *clusterspb.LogicalCluster, err error) {
	end, err := s.begin(ctx, "ClusterUpdate", auditedUpdate(req)...)
	if err != nil {
		return nil, err
	}
	defer end(&err)
	if e, _ := s.catalog.view().find(req.Name, active); e != nil && compactsMore(e, req) {
		if machines, ok := s.roster.await(ctx, e, spreadTimeout, governs); !ok {
			return nil, rejected("logical cluster %s may belong to another root: before you "+
				"shorten its history, let machines %v join this root, or recover the cluster",
				e.Name, unlisted(e.holders(), machines))
		}
	}
	e, err := s.catalog.change(ctx, func(v *view) (*Entry, error) { return s.update(ctx, v, req) })
	if err != nil {
		return nil, err
	}
	machines, _ := s.roster.await(ctx, e, spreadTimeout, hasSpread)
	var warnings []string
	if req.QuotaBytes != nil { // an API server never clears an alarm
		if _, err := s.maintain(ctx, e, "", maintenanceTask{Task: clearNoSpace}); err != nil {
			warnings = append(warnings, fmt.Sprintf("failed to check for a NOSPACE alarm (%s): "+
				"if there is one, run \"kvorum alarm disarm --cluster %s\"", message(err), e.Name))
		}
		query := statusQuery{Cluster: e.ID, Facts: true, SelfTest: true}
		machines = s.roster.survey(ctx, query, nil)
	}
	if req.ClientNames != nil && isOpen(e, machines) {
		warnings = append(warnings, openWarning(e))
	}
	if req.Replicas == 2 && !s.root.Cluster.Witness.Exists() {
		warnings = append(warnings, pairWarning)
	}
	c := s.monitor.describe(e, machines)
	c.Warnings = warnings
	return c, nil
}

// compactsMore reports whether a request may discard history that the cluster keeps so far.
func compactsMore(e *Entry, req *clusterspb.ClusterUpdateRequest) bool {
	from, to := e.settings().CompactionSeconds, req.CompactionSeconds
	return to != nil && *to != from && (from == 0 || *to < from) || req.GetAutopilot() &&
		!e.Autopilot
}

// governs reports whether the root has most of a cluster's machines or voters. After a recovery of
// the root, the others may follow another root, and any member compacts for all while it leads.
func governs(e *Entry, machines []*machineStatus) bool {
	voters, own := votersOfLeader(e, machines), 0
	for _, s := range machines {
		if slices.Contains(voters, group.MemberID(s.Clusters[e.ID].Member.GetId())) {
			own++
		}
	}
	holders := e.holders()
	listed := len(holders) - len(unlisted(holders, machines))
	return quorum.Reached(own, len(voters), false) || quorum.Reached(listed, len(holders), false)
}

func auditedUpdate(req *clusterspb.ClusterUpdateRequest) []any {
	arguments := []any{"name", req.Name}
	add := func(set bool, name string, value any) {
		if set {
			arguments = append(arguments, name, value)
		}
	}
	add(req.QuotaBytes != nil, "quota_bytes", req.GetQuotaBytes())
	add(req.CompactionSeconds != nil, "compaction_seconds", req.GetCompactionSeconds())
	add(req.Autopilot != nil, "autopilot", req.GetAutopilot())
	add(req.ServerNames != nil, "server_names", req.ServerNames.GetNames())
	add(req.ClientNames != nil, "client_names", req.ClientNames.GetNames())
	add(req.ReleaseNames, "release_names", true)
	add(req.Replicas != 0, "replicas", req.Replicas)
	return arguments
}

// update returns the entry that results from a request.
func (s *service) update(
	ctx context.Context, v *view, req *clusterspb.ClusterUpdateRequest,
) (*Entry, error) {
	e, err := v.find(req.Name, active)
	renames := req.ServerNames != nil || req.ClientNames != nil || req.ReleaseNames
	if err == nil && (renames || req.Autopilot != nil || req.Replicas != 0) {
		err = cmp.Or(s.roster.requireSettingsLevel("this setting"), checkReplicas(req.Replicas))
	}
	if err != nil {
		return nil, err
	}
	next := new(*e)
	if req.Replicas != 0 && int(req.Replicas) != len(e.Machines) {
		to, err := s.planner(ctx, v, e).choose(e.Machines, int(req.Replicas))
		if err != nil {
			return nil, err
		}
		next = e.movedTo(to)
	}
	next.Placed = next.Placed || req.Replicas != 0
	if req.Autopilot != nil {
		next.Autopilot = *req.Autopilot
	}
	if err = next.setSpace(req.QuotaBytes, req.CompactionSeconds); err == nil && renames {
		err = cmp.Or(next.rename(req), v.checkFree(next), s.checkNames(ctx, next),
			s.checkClientNames(ctx, e, next))
	}
	if err != nil {
		return nil, err
	}
	return next, cmp.Or(s.checkQuota(ctx, e, next), s.checkMove(ctx, e, next))
}

func (e *Entry) rename(req *clusterspb.ClusterUpdateRequest) error {
	servers := cmp.Or(req.ServerNames, &clusterspb.ClusterNames{Names: e.ServerNames})
	clients := cmp.Or(req.ClientNames, &clusterspb.ClusterNames{Names: e.ClientNames})
	if err := e.setNames(servers.Names, clients.Names); err != nil {
		return err
	}
	if req.ReleaseNames {
		e.FormerServerNames, e.FormerClientNames = nil, nil
	}
	if max(len(e.FormerServerNames), len(e.FormerClientNames)) > maxFormerNames {
		return rejected("logical cluster %s would reserve more than %d former names: make sure "+
			"that they are no longer used, and run \"kvorum cluster update %[1]s --release-names\"",
			e.Name, maxFormerNames)
	}
	return nil
}

// checkQuota rejects a lower quota that would stop the cluster's writes at once, and a higher one
// that cannot be reserved.
func (s *service) checkQuota(ctx context.Context, e, next *Entry) error {
	quotaOf := func(e *Entry) int64 {
		return cmp.Or(s.resources.spaceOf(e).QuotaBytes, space.DefaultQuotaBytes)
	}
	old, quota := quotaOf(e), quotaOf(next)
	if quota == old {
		return nil
	}
	machines := s.roster.survey(ctx, statusQuery{Cluster: e.ID, Capacity: true}, nil)
	if quota < 0 || old >= 0 && quota > old {
		return checkReservations(e, next, machines)
	}
	if !hasLeader(e, machines) {
		return rejected("logical cluster %s has no leader, so its size is unknown: lower the "+
			"quota once it is available", e.Name)
	}
	if size := sizeOf(e, machines); size >= quota {
		return rejected("logical cluster %s holds %s, which a quota of %s does not allow: "+
			"choose a higher quota, "+health.OrCompact, e.Name, terminal.Size(size),
			terminal.Size(quota))
	}
	return nil
}
