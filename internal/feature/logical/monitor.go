package logical

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/replica/archive"
)

// Monitor describes the logical clusters of all machines. Its methods are safe for concurrent use
// after Machine.Attach.
type Monitor struct {
	env
	catalog   *catalog
	archiveOf func(*Entry) archive.Store
}

// Facts implements monitor.LogicalFacts.
func (m *Monitor) Facts(
	ctx context.Context, beforeStop bool,
) (all []health.Store, observed []health.Observation) {
	// On a new disk, the root's member serves reads before the machine has saved all entries.
	records, v := m.roster.root().State().Catalog().Records, m.catalog.view()
	for id := range records {
		if id > machinesRecord && v.entries[id] == nil {
			observed = []health.Observation{{
				Code: health.Incomplete, Detail: m.name + " has not loaded the whole catalog",
			}}
		}
	}
	if len(v.sorted) == 0 {
		return nil, observed
	}
	query := statusQuery{All: true, Facts: true, SelfTest: true, BeforeStop: beforeStop}
	o := m.catalog.observe(ctx, query)
	for _, e := range v.sorted {
		if e.live() {
			store := factsOf(e, o.machines)
			store.Drained = v.drained
			all = append(all, store)
		} else if o.maintains(e) {
			if store := o.keptFacts(e); len(store.Findings()) > 0 {
				all = append(all, store)
			}
		}
	}
	slices.SortFunc(all, func(a, b health.Store) int { return cmp.Compare(a.Name, b.Name) })
	for _, s := range o.machines {
		for _, problem := range s.Problems {
			observed = append(observed, health.Observation{
				Code: health.StrayFiles, Subject: s.id.String(), Detail: problem,
			})
		}
	}
	return all, observed
}

// factsOf combines the entry of a live cluster with the responses of all machines.
func factsOf(e *Entry, machines []*machineStatus) health.Store {
	store := health.Store{Name: e.Name, Machines: e.Machines, Creating: e.Phase == creating}
	for _, name := range unlisted(e.Machines, machines) {
		why := "not a member of the root"
		store.Members = append(store.Members, health.Absent(name, health.CopyMissing, why))
	}
	store.Zones = make(map[string]string)
	for _, s := range machines {
		if s.Zone != "" {
			store.Zones[s.name] = s.Zone
		}
		part, listed := s.Clusters[e.ID], slices.Contains(e.Machines, s.name)
		if s.err == nil && (listed || part.Member != nil) {
			store.Changing = store.Changing || !listed || part.Version < e.Version ||
				!part.Member.GetSettled() && part.Member.GetRole() != roleStopped
		}
		failing := part.isFailing()
		if !listed && part.Member == nil && !failing {
			continue
		}
		member := s.memberFacts(part, listed)
		if failing {
			member.Observe(health.Observation{Code: health.CopyFailing, Detail: part.Problem})
		}
		if member.Leads && s.lacksArchive(machines) {
			member.Observe(health.Observation{Code: health.BackupStopped})
		}
		store.Members = append(store.Members, member)
	}
	return store
}

func (s *machineStatus) memberFacts(part clusterStatus, listed bool) (m health.Member) {
	switch {
	case s.slow:
		return health.Unknown(s.name)
	case s.err != nil:
		m = health.Absent(s.name, health.CopyMissing, "the machine does not respond")
		if s.cutOff { // the status of one cluster lacks the root's findings about links
			m.Observed[0].Cause = health.CauseLink
		}
		return m
	case part.Facts != nil:
		return *part.Facts
	case part.Member.GetId() != 0:
		return health.FromLogicalMember(part.Member)
	case listed && part.Member.GetRole() != roleStopped:
		m = health.Absent(s.name, health.CatchingUp, cmp.Or(part.Problem, "its member is starting"))
	}
	m.Name, m.Stopped, m.Learner = s.name, true, !listed
	return m
}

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
		c.Endpoints = union(c.Endpoints, atPort(row.ClientURLs, e.Port))
	}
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
