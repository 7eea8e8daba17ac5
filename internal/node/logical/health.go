package logical

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/server/health"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// Facts implements monitor.LogicalFacts.
func (m *Machine) Facts(
	ctx context.Context, beforeStop bool,
) (all []health.Store, observed []health.Observation) {
	// On a new disk, the root's member serves reads before the machine has saved all entries.
	records, v := m.root.Load().State().Catalog().Records, m.view.Load()
	for id := range records {
		if id != drainedRecord && v.entries[id] == nil {
			observed = []health.Observation{{
				Code: health.Incomplete, Detail: m.name + " has not loaded the whole catalog",
			}}
		}
	}
	if len(v.sorted) == 0 {
		return nil, observed
	}
	query := statusQuery{All: true, Facts: true, SelfTest: true, BeforeStop: beforeStop}
	machines := m.survey(ctx, query, nil)
	for _, e := range v.sorted {
		if e.live() {
			all = append(all, factsOf(e, machines))
		} else if m.maintains(e) {
			if store := m.keptFacts(e, machines); len(store.Findings()) > 0 {
				all = append(all, store)
			}
		}
	}
	slices.SortFunc(all, func(a, b health.Store) int { return cmp.Compare(a.Name, b.Name) })
	for _, s := range machines {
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
	for _, name := range e.Machines {
		if !slices.ContainsFunc(machines, func(s *machineStatus) bool { return s.name == name }) {
			why := `not a member of the root: start it, or run "kvorum cluster drain ` + name + `"`
			store.Members = append(store.Members, health.Absent(name, health.CopyMissing, why))
		}
	}
	for _, s := range machines {
		part, listed := s.Clusters[e.ID], slices.Contains(e.Machines, s.name)
		if s.err == nil && (listed || part.Member != nil) {
			store.Changing = store.Changing || !listed || part.Version < e.Version ||
				!part.Member.GetSettled() && part.Member.GetRole() != roleStopped
		}
		failing := part.Problem != "" && !part.Waiting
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

// readinessTimeout keeps a machine that hangs from failing the probes of the others.
const readinessTimeout = 500 * time.Millisecond

// Readiness tracks the copies that a machine has to catch up after its start. Once it is ready, no
// logical cluster takes it out of service. It is safe for concurrent use.
type Readiness struct {
	*Machine

	mu sync.Mutex
	// pending holds the applied index of each copy, by cluster ID. It is nil at first.
	pending    map[uint64]uint64
	progressed time.Time
}

// CheckReady returns an error while the machine should not be reported as ready; see
// health.Store.DelaysReadiness.
func (m *Readiness) CheckReady(ctx context.Context) error {
	select {
	case <-m.ready:
	default:
		return errors.New("waiting for the catalog of logical clusters")
	}
	pending, stalled := m.pendingCopies()
	if len(pending) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, readinessTimeout)
	defer cancel()
	machines := m.survey(ctx, statusQuery{All: true, Facts: true}, nil)
	pending = slices.DeleteFunc(pending, func(e *Entry) bool {
		if !e.live() {
			return !m.keptFacts(e, machines).DelaysReadiness(m.name, stalled)
		}
		return !factsOf(e, machines).DelaysReadiness(m.name, stalled)
	})
	if len(pending) == 0 {
		m.mu.Lock()
		defer m.mu.Unlock()
		clear(m.pending)
		return nil
	}
	// Probes need no credentials, so the error has no names.
	return fmt.Errorf("%s: waiting for %s", health.CatchingUp,
		textutil.Pluralize(len(pending), "logical cluster"))
}

// pendingCopies returns the clusters whose copy on this machine has not caught up since the start,
// and the time since any of them made progress.
func (m *Readiness) pendingCopies() (entries []*Entry, stalled time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	next := make(map[uint64]uint64)
	for _, e := range m.view.Load().sorted {
		applied, pending := m.pending[e.ID]
		if !pending && m.pending != nil || !slices.Contains(e.Machines, m.name) ||
			e.Phase != active && (!m.maintains(e) || !e.isCopying() && m.hasCopy(e)) {
			continue
		}
		var own health.Member
		if in := m.instance(e.ID); in != nil {
			own = in.server.Monitor.Inspector.Describe()
		}
		// Only the first data counts, or a busy learner that is never promoted would never stall.
		if !pending || own.Receiving || own.CaughtUp() ||
			own.Starting && own.Figures.Applied > applied {
			m.progressed = time.Now()
		}
		if !own.CaughtUp() {
			entries, next[e.ID] = append(entries, e), max(applied, own.Figures.Applied)
		}
	}
	m.pending = next
	return entries, time.Since(m.progressed)
}
