package logical

import (
	"context"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/client/clusterspb"
)

// Status reports the clusters and the machines. It performs no authorization and needs no quorum.
func (m *Monitor) Status(
	ctx context.Context, req *clusterspb.ClusterListRequest,
) (*clusterspb.ClusterListResponse, error) {
	v, query := m.catalog.view(), statusQuery{All: true}
	entries := v.sorted
	if req.Name != "" {
		e, err := v.find(req.Name, creating, active, deleted)
		if err != nil {
			return nil, err
		}
		entries, query = []*Entry{e}, statusQuery{Cluster: e.ID}
	}
	query.Facts, query.SelfTest, query.Capacity = true, true, true
	machines := m.roster.survey(ctx, query, nil)
	resp := new(clusterspb.ClusterListResponse)
	for _, e := range entries {
		if e.live() || e.Phase == deleted && (req.Deleted || req.Name != "") {
			resp.Clusters = append(resp.Clusters, m.describe(e, machines))
		}
	}
	slices.SortStableFunc(resp.Clusters, func(a, b *clusterspb.LogicalCluster) int {
		return strings.Compare(a.Settings.Name, b.Settings.Name)
	})
	for _, s := range machines {
		resp.Machines = append(resp.Machines, describeMachine(s, v, resp.Clusters))
	}
	return resp, nil
}

// describe combines an entry with the responses of all machines.
func (m *Monitor) describe(e *Entry, machines []*machineStatus) *clusterspb.LogicalCluster {
	c := &clusterspb.LogicalCluster{Id: e.ID, Settings: e.settings(), Machines: e.Machines}
	if store := m.archiveOf(e); store != nil {
		c.Archive = store.String()
	}
	if !e.live() {
		c.State, c.KeepUntilUnix = clusterspb.StateDeleted, e.KeepUntil.Unix()
		o := m.catalog.observed(machines)
		c.Evacuating = o.canVacate(e, sizeOf(e, machines), o.draining())
		if e.isCopying() {
			c.Members = membersOf(e, machines)
		}
		if o.maintains(e) {
			o.keptFacts(e).Describe(c)
		}
		return c
	}
	for _, row := range m.roster.root().Local.Members() {
		c.Endpoints = append(c.Endpoints, atPort(row.ClientURLs, e.Port)...)
	}
	slices.Sort(c.Endpoints)
	c.Endpoints = slices.Compact(c.Endpoints)
	c.Members, c.Open = membersOf(e, machines), isOpen(e, machines)
	factsOf(e, machines).Describe(c)
	return c
}

func membersOf(e *Entry, machines []*machineStatus) (all []*clusterspb.LogicalMember) {
	for _, s := range machines {
		if member := s.Clusters[e.ID].Member; member != nil {
			all = append(all, member)
		}
	}
	return all
}

func describeMachine(
	s *machineStatus, v *view, clusters []*clusterspb.LogicalCluster,
) *clusterspb.ClusterMachine {
	out := &clusterspb.ClusterMachine{
		Name: s.name, Zone: s.Zone, Learner: s.learner, Problems: s.Problems,
		Drained: slices.Contains(v.drained, s.name), Capacity: s.Capacity,
	}
	if s.err != nil {
		out.Problems = []string{s.err.Error()}
	}
	for _, c := range clusters {
		member := s.Clusters[c.Id].Member
		if member != nil ||
			c.State != clusterspb.StateDeleted && slices.Contains(c.Machines, s.name) {
			out.Members++
		}
		if member.GetRole() == roleLeader {
			out.Leaders++
		}
	}
	return out
}
