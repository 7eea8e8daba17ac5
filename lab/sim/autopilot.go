package sim

import (
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/feature/autopilot"
	"github.com/kvorum/kvorum/internal/hammer/history"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/lab/sim/statemachine"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// replaceInterval is the rate limit of the simulated autopilot.
const replaceInterval = 6 * time.Second

// pilot runs the production decisions of autopilot on random members, with delays during which
// their knowledge becomes outdated. The replacement is a new machine, because a simulated machine
// cannot change its ID.
type pilot struct{ w *world }

func (p pilot) schedule() {
	w := p.w
	w.after(drawMean(w.rng, 100*time.Millisecond), func() {
		if w.healing {
			return
		}
		p.schedule()
		m := pick(w.rng, w.active...)
		if !m.serves() || m.captured != nil {
			return
		}
		s := m.users.(statemachine.StoreMachine).Store
		if p.check(m, s); s.FeatureLevel() < level.Autopilot {
			return
		}
		p.replace(m, s)
		p.promote(m, s)
		if w.rng.IntN(20) == 0 {
			p.compact(m, s)
		}
	})
}

// check verifies invariant R44 on one member's state.
func (p pilot) check(m *member, s *store.Store) {
	var last time.Time
	for _, e := range s.Autopilot().Journal {
		if e.Kind != command.ActionReplace {
			continue
		}
		if since := e.Time.Sub(last); since < replaceInterval {
			p.w.fail("member %s: autopilot started two replacements within %v", m.id, since)
		}
		last = e.Time
	}
	replacing := slices.DeleteFunc(slices.Clone(s.Members()), func(row store.Member) bool {
		return row.Replaces == 0
	})
	if len(replacing) > 1 {
		p.w.fail("member %s: autopilot replaces several members at once: %+v", m.id, replacing)
	}
}

// replace requests the replacement of a random wiped member.
func (p pilot) replace(m *member, s *store.Store) {
	w := p.w
	c := autopilot.Cluster{
		Table: s.MemberTable(), State: s.Autopilot(), Interval: replaceInterval,
		Now: time.Unix(0, int64(w.now)),
	}
	old := pick(w.rng, c.Table.Rows...)
	isReplacement := func(row store.Member) bool { return row.Replaces == old.ID }
	if !w.members[old.ID-1].wiped || slices.ContainsFunc(c.Table.Rows, isReplacement) {
		return
	}
	for _, other := range w.active {
		if other.serves() && !other.wiped && m.leader() != 0 {
			c.Active, c.Healthy = append(c.Active, other.id), append(c.Healthy, other.id)
		}
	}
	old.Disk = "lost" // simulated members do not publish their attributes
	if c.MayReplace(old) != nil {
		return
	}
	for _, id := range w.spares(1) {
		old.PeerURLs = []string{"http://" + id.String() + ":2380"}
		_, planned, err := c.Plan([]store.Member{old},
			bootstrap.RepairRequest{Name: old.Name, Empty: true, FreeBytes: -1}, id)
		if err != nil {
			w.fail("autopilot does not replace the wiped member %s: %w", old.ID, err)
			return
		}
		p.propose(m, *planned)
	}
}

// promote swaps a replacement that has caught up with the member that it replaces.
func (p pilot) promote(m *member, s *store.Store) {
	table := s.MemberTable()
	for _, row := range table.Rows {
		if m.serves() && table.Config.Contains(row.Replaces) && !p.w.members[row.ID-1].wiped &&
			core.CaughtUp(m.progress(), m.id, row.ID) {
			p.propose(m, membership.Change{
				If: table.ConfigIndex, Promote: []group.MemberID{row.ID},
				Remove: []group.MemberID{row.Replaces},
			})
		}
	}
}

func (p pilot) propose(m *member, planned membership.Change) {
	w := p.w
	r, err := planned.Reconfiguration()
	if err != nil {
		w.fail("autopilot planned an invalid change: %w", err)
		return
	}
	c := &change{Reconfiguration: r, kind: changeAutopilot, at: w.now, baseIndex: r.If}
	c.done = func(c *change) {
		if c.outcome == history.Done && planned.Autopilot != nil {
			w.counts[AutopilotReplacements]++
		}
	}
	w.after(drawMean(w.rng, 50*time.Millisecond), func() {
		if m.serves() && !w.healing && w.hasQuorum(after(w.invariants.configs.now(), r)) {
			m.changes.add(m, c)
		}
	})
}

// compact discards half of the history. All members must record the same actions.
func (p pilot) compact(m *member, s *store.Store) {
	if !m.serves() {
		return
	}
	revision, err := s.RevisionKeeping(s.HistoryBytes() / 2)
	if err != nil {
		p.w.fail("member %s: %w", m.id, err)
	}
	if revision == 0 {
		return
	}
	req := &pb.InternalRaftRequest{Compaction: &pb.CompactionRequest{Revision: revision}}
	command.SetExtension(req, command.Extension{Autopilot: &command.Autopilot{
		Action: command.NewAction(command.ActionCompact, time.Unix(0, int64(p.w.now)), "", ""),
	}})
	statemachine.Sign(req, p.w.asRoot(m))
	m.requests.add(m, &request{
		op:      history.Operation{Kind: statemachine.KindAuth, Node: m.id.String()},
		command: statemachine.Encode(req), done: func(history.Operation) {},
	}, writeTimeout)
}
