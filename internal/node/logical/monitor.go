package logical

import (
	"cmp"
	"context"
	"slices"

	"github.com/kvorum/kvorum/internal/server/health"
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
		return health.Absent(s.name, health.CopyMissing, "the machine does not respond")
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
