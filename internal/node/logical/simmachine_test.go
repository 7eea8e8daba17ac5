package logical

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/util/durable"
	"github.com/kvorum/kvorum/replica/group"
)

var errUnavailable = errors.New("unavailable")

// simMachine is one run of a machine's process. Its catalog, files and janitor are the product's.
// It implements their interfaces to the root, and models the runners.
type simMachine struct {
	sim  *simulation
	name string
	disk *vfs.MemFS
	// fuse, if positive, counts the file operations until a power failure.
	fuse int
	// isolated is set while the root's member has no quorum. applied is its catalog version.
	down, isolated bool
	applied        int

	files   files
	catalog *catalog
	// changer is the task that holds catalog.changing, or nil.
	changer *simTask
	// By cluster ID: the entry that the runner has received, and the version that it has acted on.
	entries map[uint64]stored
	acted   map[uint64]uint64
	running map[uint64]bool
}

// simGroup models the Raft group of a cluster, whose membership changes atomically.
type simGroup struct {
	// voters is the configuration, and ids has the member in each machine's data directory.
	voters, ids map[string]group.MemberID
	importer    string
	// lost is set if the simulation has destroyed a copy.
	lost bool
	// acknowledged is the last time at which a client could have written.
	acknowledged time.Time
	revision     int64
}

// boot starts a machine. Its root member replays the catalog's history from a random point.
func (s *simulation) boot(name string, disk *vfs.MemFS) {
	m := &simMachine{
		sim: s, name: name, disk: disk, applied: s.rng.IntN(len(s.history)),
		entries: map[uint64]stored{}, acted: map[uint64]uint64{}, running: map[uint64]bool{},
	}
	m.files = files{errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
			if m.fuse--; m.fuse == 0 {
				m.crash()
			}
		}
		return nil
	})), "/clusters"}
	m.catalog = &catalog{
		files: m.files, log: slog.New(slog.DiscardHandler), root: m, roster: m,
		published: func(v *view) { s.countActive("machine "+name, v.sorted) },
		received:  func(e stored) { m.entries[e.ID] = e },
	}
	s.logf("%s starts", name)
	s.machines[name] = m
	s.must(errors.Join(m.catalog.load(), m.files.clearTemp()))
	m.catalog.replay()
	m.spawn("runners", m.runRunners)
	if name <= "b" { // two janitors compete
		m.spawn("janitor", m.runJanitor)
	}
}

// crash discards all unsynced data. The tasks run to their end, but have no further effect.
func (m *simMachine) crash() {
	if !m.down {
		m.sim.logf("%s crashes", m.name)
		m.down, m.disk = true, m.disk.CrashClone(vfs.CrashCloneCfg{})
	}
}

// pause lets other tasks and faults run, and reports whether the process has survived.
func (m *simMachine) pause() bool { return !m.down && m.sim.current.yield(struct{}{}) && !m.down }

func (m *simMachine) Member() group.MemberID { return 1 }

func (m *simMachine) Catalog() store.Catalog { return m.sim.history[m.applied] }

func (m *simMachine) Barrier(context.Context) error {
	if !m.pause() || m.isolated {
		return errUnavailable
	}
	m.applied = len(m.sim.history) - 1
	return nil
}

func (m *simMachine) Propose(ctx context.Context, c command.CatalogChange) error {
	s, author := m.sim, m.sim.current.name
	if m.down {
		return errUnavailable
	}
	if !m.pause() || m.isolated {
		s.delayed = func() { _ = s.commit(author, c) }
		return errUnavailable
	}
	err := s.commit(author, c)
	return cmp.Or(m.Barrier(ctx), err)
}

// survey collects each response at another time.
func (m *simMachine) survey(
	_ context.Context, _ statusQuery, names []string,
) (all []*machineStatus) {
	for _, name := range simNames {
		if names != nil && !slices.Contains(names, name) {
			continue
		}
		s := &machineStatus{name: name, err: errUnavailable}
		if m.pause() && !m.sim.machines[name].down {
			s = m.sim.machines[name].status()
		}
		all = append(all, s)
	}
	return all
}

func (m *simMachine) rootMembers() []store.Member     { return nil }
func (m *simMachine) removedMachines(*Entry) []string { return nil }
func (m *simMachine) atSettingsLevel() bool           { return m.sim.upgraded }
func (m *simMachine) hasWitness() bool                { return false }
func (m *simMachine) observe(v *view) moveCauses      { return moveCauses{drained: v.drained} }
func (m *simMachine) zonesSpread()                    {}

func (m *simMachine) runJanitor() {
	ctx, log := m.sim.t.Context(), m.catalog.log
	j := &janitor{
		ctx: ctx, log: log, catalog: m.catalog, roster: m, causes: m,
		keeper: &keeper{ctx: ctx, log: log, catalog: m.catalog, roster: m},
	}
	for m.pause() {
		if _, ahead := m.catalog.follow(); m.catalog.restoreEntries(ctx, ahead) == nil {
			_ = j.step()
		}
	}
}

func (m *simMachine) runRunners() {
	for m.pause() {
		if !m.isolated {
			m.applied += m.sim.rng.IntN(len(m.sim.history) - m.applied)
		}
		m.catalog.follow()
		for _, id := range slices.Sorted(maps.Keys(m.entries)) {
			if e := m.entries[id]; (e.runs() || m.acted[id] != e.Version) && m.pause() {
				e = m.entries[id]
				m.step(e)
				m.acted[id] = e.Version
			}
		}
	}
}

func (m *simMachine) hasFiles(e *Entry) bool {
	_, err := m.disk.Stat(m.files.dataDir(e, 1))
	return err == nil
}

func (m *simMachine) erase(e *Entry) {
	m.running[e.ID] = false
	m.sim.must(m.files.remove(m.files.clusterDir(e)))
}

// step models runner.step.
func (m *simMachine) step(e stored) {
	s, g := m.sim, m.sim.groups[e.ID]
	leader, listed := s.leader(e.ID), e.usesAny(m.name)
	admitted := listed && leader != nil && leader.entries[e.ID].usesAny(m.name)
	create := func() { s.must(durable.MakeDir(m.files.fs, m.files.dataDir(e.Entry, 1))) }
	switch running := m.running[e.ID]; {
	case e.erase:
		s.checkErase(e.ID)
		m.erase(e.Entry)
	case !e.runs():
		m.running[e.ID] = false
	case !running && m.hasFiles(e.Entry):
		m.running[e.ID] = true
	case !running && e.Founders[m.name] != nil:
		if m.catalog.confirmEntry(s.t.Context(), e.Entry) == "" {
			create()
		}
	case !running && admitted:
		g.ids[m.name] = group.MemberID(s.rng.Uint64())
		create()
	case running && admitted && !m.votes(e.ID):
		g.voters[m.name] = g.ids[m.name]
	case running && !listed && leader != nil && !m.votes(e.ID):
		m.erase(e.Entry)
	case m == leader && !slices.ContainsFunc(e.Machines, func(name string) bool {
		return !s.machines[name].votes(e.ID)
	}):
		maps.DeleteFunc(g.voters, func(on string, _ group.MemberID) bool { return !e.usesAny(on) })
	}
	if e.Active() && e.isHeldBy(m.name) && m.votes(e.ID) && leader != nil {
		g.acknowledged, g.revision = time.Now(), g.revision+1
	}
}

func (m *simMachine) votes(id uint64) bool {
	g := m.sim.groups[id]
	return !m.down && m.running[id] && g.voters[m.name] == g.ids[m.name]
}

// leader returns a running voter of a cluster that has a quorum, and otherwise nil.
func (s *simulation) leader(id uint64) (leader *simMachine) {
	votes := 0
	for _, name := range simNames {
		if m := s.machines[name]; m.votes(id) {
			leader, votes = m, votes+1
		}
	}
	if 2*votes <= len(s.groups[id].voters) {
		return nil
	}
	return leader
}

func (g *simGroup) isSettled(e *Entry) bool {
	return len(g.voters) == len(e.Machines) &&
		!slices.ContainsFunc(e.Machines, func(name string) bool { return g.voters[name] == 0 })
}

// status models reporter.serveStatus.
func (m *simMachine) status() *machineStatus {
	out := &machineStatus{name: m.name, Now: time.Now(), Clusters: map[uint64]clusterStatus{}}
	for id, e := range m.entries {
		c := clusterStatus{
			Version: m.acted[id], Kept: out.Now.Before(e.keepUntil),
			HasCopy: m.running[id] || e.isKept() && m.hasFiles(e.Entry),
		}
		if m.running[id] {
			g, leader := m.sim.groups[id], m.sim.leader(id)
			c.Voters, c.Archive.Revision = slices.Sorted(maps.Values(g.voters)), g.revision
			c.Member = &clusterspb.LogicalMember{
				Id: uint64(g.ids[m.name]), HasLeader: leader != nil,
				Ready: leader != nil && m.votes(id), Settled: g.isSettled(e.Entry),
			}
			if m == leader {
				c.Member.Role, c.Members = roleLeader, c.Voters
			}
		}
		out.Clusters[id] = c
	}
	return out
}

// create models a request that creates a cluster, imports one, or restores the running one.
func (m *simMachine) create() {
	s, ctx := m.sim, m.sim.t.Context()
	e, err := newEntry(&clusterspb.ClusterSettings{Name: "shop", Port: FirstPort})
	s.must(err)
	for _, i := range s.rng.Perm(len(simNames))[:1+s.rng.IntN(3)] {
		e.Machines = append(e.Machines, simNames[i])
	}
	if old, _ := m.catalog.view().find(e.Name, active); old != nil && s.upgraded {
		e.Replaces, e.Origin = old.ID, old.origin()
	}
	if m.catalog.view().checkFree(e) != nil {
		return
	}
	g := &simGroup{ids: map[string]group.MemberID{}}
	if e.ID = s.rng.Uint64(); e.Replaces == 0 && s.rng.IntN(3) == 0 {
		e.Founders = map[string][]string{}
		for i, name := range e.Machines {
			e.Founders[name], g.ids[name] = []string{name}, group.MemberID(i+1)
		}
	} else {
		e.MovingFrom, g.ids[m.name], g.importer = []string{m.name}, 1, m.name
		temp, err := m.files.newTemp()
		s.must(errors.Join(err, m.files.fs.MkdirAll(temp, 0o700), m.files.install(e, temp)))
	}
	s.groups[e.ID], g.voters = g, maps.Clone(g.ids)
	_, err = m.catalog.change(ctx, func(v *view) (*Entry, error) { return e, v.checkFree(e) })
	// The client may disconnect at any time.
	for faults := make(faultTimers); err == nil && !m.down && s.rng.IntN(10) > 0; {
		machines := m.survey(ctx, statusQuery{}, nil)
		err = m.catalog.advanceCreation(ctx, e.ID, machines, faults.overdue(e, machines))
	}
}

// deleteOrUndelete sends one of these requests for a random cluster.
func (m *simMachine) deleteOrUndelete() {
	ctx, rng := m.sim.t.Context(), m.sim.rng
	_, _ = m.catalog.change(ctx, func(v *view) (*Entry, error) {
		if len(v.sorted) == 0 {
			return nil, nil
		}
		e := v.sorted[rng.IntN(min(len(v.sorted), 3))]
		if e.Deleted() && rng.IntN(2) == 0 {
			return planUndeletion(ctx, m, v, e.hexID())
		}
		return planDeletion(ctx, m, v,
			&clusterspb.ClusterDeleteRequest{Name: e.hexID(), KeepSeconds: 30})
	})
}

// drain sends that request for simulation.spare.
func (m *simMachine) drain(undo bool) error {
	ctx := m.sim.t.Context()
	return m.catalog.changeRecord(ctx, func(v *view) (uint64, any, error) {
		drained, err := planDrain(v, m.survey(ctx, statusQuery{}, nil),
			&clusterspb.ClusterDrainRequest{Machine: m.sim.spare, Undo: undo})
		return drainedRecord, drained, err
	})
}
