package logical

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// These tests pass random observations to the step functions, and check each result against the
// invariants. Sequences of steps on whole machines are the subject of lab/suites/procedures/drills.

const stepSeeds = 20_000

var (
	stepMachines = []string{"a", "b", "c", "d"}
	stepTime     = time.Unix(1e9, 0)
)

type dice struct{ *rand.Rand }

func (d dice) oneIn(n int) bool { return d.IntN(n) == 0 }

// past returns a time between a second and two minutes before stepTime.
func (d dice) past() time.Time { return stepTime.Add(-time.Second << d.IntN(8)) }

func (d dice) machines() (names []string) {
	for _, i := range d.Perm(len(stepMachines))[:1+d.IntN(3)] {
		names = append(names, stepMachines[i])
	}
	return names
}

func (d dice) entry() *Entry {
	e := &Entry{ID: 2, Version: 2, Name: "shop", Port: 1, Machines: d.machines(), Created: d.past()}
	if d.oneIn(2) {
		e = e.movedTo(d.machines())
	}
	switch e.Phase = []phase{creating, active, active, deleted, deleted, purged}[d.IntN(6)]; {
	case e.Phase == creating && d.oneIn(2):
		e.RootHash = []byte("hash")
	case e.Deleted():
		if e.KeepUntil = d.past().Add(time.Minute); d.oneIn(2) {
			e.CopyingSince = d.past()
		}
	}
	return e
}

// member returns the state of member 1, on machine a.
func (d dice) member(e *Entry) *memberState {
	m := &memberState{machine: "a", connectedSince: map[group.MemberID]time.Time{}}
	if d.oneIn(10) {
		return m
	}
	m.id, m.role, m.hasLeader, m.superseded = 1, replica.Follower, !d.oneIn(3), d.oneIn(20)
	m.runState = runState{d.oneIn(2), d.oneIn(4), e.Machines[0], d.past(), d.past(), d.past()}
	for i, name := range stepMachines {
		row := store.Member{ID: group.MemberID(i + 1), Name: name, IsLearner: d.oneIn(6)}
		if i > 0 && d.oneIn(2) {
			continue
		}
		if m.table.Rows = append(m.table.Rows, row); i > 0 && !d.oneIn(4) {
			m.connectedSince[row.ID] = d.past()
		}
		if row.PeerURLs = []string{"new"}; d.oneIn(5) {
			m.located = append(m.located, row)
		}
	}
	if m.hasLeader && m.isVoter() && d.oneIn(2) {
		m.role = replica.Leader
	}
	m.recorded, m.dispensable = m.table, m.shouldLeave(e) && !d.oneIn(4)
	return m
}

func TestStepsOfAMachine(t *testing.T) {
	reached := make(map[operation]bool)
	for seed := range uint64(stepSeeds) {
		d := dice{rand.New(rand.NewPCG(seed, 0))}
		e := d.entry()
		s, m := &stored{Entry: e, erase: e.Phase == purged && d.oneIn(2)}, d.member(e)
		actions, busy := step(s, m, stepTime)
		require := func(holds bool, rule string) {
			if !holds {
				t.Fatalf("seed %d: expected that %s\n%s\n%+v\n%+v", seed, rule, encode(e), m,
					actions)
			}
		}
		missing := e.Machines // without a connected voter
		for _, row := range m.table.Rows {
			if !row.IsLearner && m.reachable(row.ID) {
				missing = without(missing, row.Name)
			}
		}
		done, leads := make(map[operation]bool), m.role == replica.Leader
		for _, a := range actions {
			switch done[a.op], reached[a.op] = true, true; a.op {
			case startMember:
				require(e.runs() && m.id == 0, "one member runs, and only if needed")
			case eraseFiles:
				require(s.erase && done[stopMember], "only files that were given up are erased")
			case admitClients:
				require(e.Active() && m.isVoter() && !m.superseded && !m.leaving,
					"only a current voter of an active cluster serves")
			case dismissClients:
				require(done[holdClients] && m.dispensable, "clients stay with a needed member")
			case transferLeadership:
				require(leads && slices.Contains(without(e.Machines, missing...), a.member.Name),
					"leadership passes to a connected voter that stays")
			case removeMember:
				require(!e.uses(a.member.Name) && (a.member.IsLearner || len(missing) == 0),
					"a move adds first and removes last")
				require(a.member.ID == m.id && m.leaving && m.dispensable && !leads ||
					leads && !m.reachable(a.member.ID), "a removal fails no request")
			}
		}
		if !e.live() && (m.admitted || !e.isCopying()) {
			require(done[finishArchive] && done[stopMember], "a deletion stops the clients")
		} else if m.id != 0 && m.hasLeader && !m.superseded && !m.leaving {
			require(e.uses("a") || busy, "a move continues")
			doubtful := e.isReplicated() && len(m.table.Rows) == 1 &&
				stepTime.Sub(m.lastChecked) > idleInterval
			if e.Active() && e.uses("a") && m.isVoter() {
				require(done[admitClients] != doubtful && done[checkStranded] == doubtful,
					"a listed voter serves, after a check if it lacks its peers")
			}
		}
	}
	if len(reached) != int(followWitness)+1 {
		t.Errorf("the seeds reach only %v", reached)
	}
}

// observation returns a survey in which only machine a can lead.
func (d dice) observation(e *Entry) *observation {
	v := newView(map[uint64]*Entry{e.ID: e}, d.machines()[:d.IntN(2)])
	o := &observation{view: v, upgraded: !d.oneIn(5), now: stepTime}
	for _, name := range stepMachines[:3+d.IntN(2)] {
		s := &machineStatus{name: name, Now: stepTime}
		if o.machines = append(o.machines, s); d.oneIn(8) {
			s.err = errUnavailable
			continue
		}
		c := clusterStatus{Version: e.Version, HasCopy: !d.oneIn(4), Kept: d.oneIn(8)}
		if d.oneIn(8) {
			c.Version--
		}
		if c.HasCopy && e.runs() {
			c.Member = &clusterspb.LogicalMember{Ready: !d.oneIn(8), Settled: !d.oneIn(4)}
			if name == "a" {
				c.Member.Role = roleLeader
			}
		}
		s.Clusters = map[uint64]clusterStatus{e.ID: c}
	}
	return o
}

func TestStepsOfTheCatalog(t *testing.T) {
	reached := make(map[string]bool)
	for seed := range uint64(stepSeeds) {
		d := dice{rand.New(rand.NewPCG(seed, 0))}
		e := d.entry()
		o := d.observation(e)
		causes, fault := &moveCauses{drained: o.drained}, []string{"", "down"}[d.IntN(2)]
		next, _, _ := o.step(e, causes)
		require := func(holds bool, rule string) {
			if !holds {
				t.Fatalf("seed %d: expected that %s\n%s\n%s", seed, rule, encode(e), encode(next))
			}
		}
		if require(next == nil || o.isDue(e, causes), "no change is missed"); e.Phase == creating {
			next = o.creationStep(e.ID, fault)
		}
		if next == nil {
			continue
		}
		require(checkChange(o.view, next) == nil, "the change is valid")
		confirm := func(names []string, holds func(clusterStatus) bool) bool {
			for _, s := range o.machines {
				if c := s.Clusters[e.ID]; c.Version == e.Version && holds(c) {
					names = without(names, s.name)
				}
			}
			return len(names) == 0
		}
		settled := func(c clusterStatus) bool { return c.Member.GetSettled() }
		expired := func(c clusterStatus) bool { return !c.Kept && stepTime.After(e.KeepUntil) }
		var rule string
		var holds bool
		switch {
		case e.Phase == creating && next.Active():
			rule, holds = "an activation waits for all members", confirm(e.Machines, settled)
		case e.Phase == creating:
			rule, holds = "a rollback has a cause", fault != ""
		case next.Phase != e.Phase:
			rule = "all holders confirm a purge"
			holds = next.Phase == purged && confirm(without(e.holders(), o.drained...), expired)
		case next.isCopying() != e.isCopying():
			rule = fmt.Sprintf("copying becomes %t with the same holders", next.isCopying())
			holds = slices.Equal(next.holders(), e.holders()) && (o.upgraded || e.isCopying())
		case next.MovingFrom == nil:
			rule, holds = "the leader confirms the end of a move", confirm([]string{"a"}, settled)
		default:
			rule = "a drain has a leader, and keeps the number of replicas"
			holds = hasLeader(e, o.machines) && slices.ContainsFunc(o.drained, e.uses) &&
				!slices.ContainsFunc(o.drained, next.uses) && len(next.Machines) == len(e.Machines)
		}
		require(holds, rule)
		reached[rule] = true
	}
	if len(reached) != 7 {
		t.Errorf("the seeds reach only %v", reached)
	}
}

// After a recovery, every cluster of a machine may be in this state for days.
func TestSoleMemberIsIdleUntilAMachineReturns(t *testing.T) {
	s := &stored{Entry: &Entry{Phase: active, Machines: stepMachines}}
	m := &memberState{machine: "a", id: 1, role: replica.Leader, hasLeader: true}
	m.table.Rows = []store.Member{{ID: 1, Name: "a"}}
	for _, m.lastChecked = range []time.Time{{}, stepTime.Add(-time.Hour)} {
		for _, m.alone = range []bool{false, true} {
			want := checkStranded
			if m.alone && !m.lastChecked.IsZero() {
				want = admitClients
			}
			if got, busy := step(s, m, stepTime); got[0].op != want ||
				busy != (want == checkStranded) {
				t.Errorf("alone %t, checked at %v: %v, busy %t", m.alone, m.lastChecked, got, busy)
			}
		}
	}
}

// The member on machine a is a follower, and is connected to voters on b and c.
func TestDecisionOnTheStepsOfARunningMember(t *testing.T) {
	var e *Entry
	var m *memberState
	long := stepTime.Add(-time.Hour)
	lead := func(preferred string) { m.role, m.preferred = replica.Leader, preferred }
	unlist := func(machines string) { lead("a"); e.Machines = letters(machines) }
	for name, c := range map[string]struct {
		op     operation
		due    bool
		change func()
	}{
		"an election":   {checkStranded, false, func() { m.hasLeader = false }},
		"a long outage": {checkStranded, true, func() { m.hasLeader, m.lastLeader = false, long }},
		"no leader":     {admitClients, true, func() { m.hasLeader = false }},
		"a password": {setRootPassword, true, func() {
			e.Phase, e.RootHash = creating, []byte("hash")
		}},
		"a kept copy":      {keepCopy, true, func() { e.Phase = deleted }},
		"a purged copy":    {keepCopy, false, func() { e.Phase = purged }},
		"a first election": {campaign, true, func() { e.Phase, m.hasLeader = creating, false }},
		"a first leader":   {campaign, false, func() { e.Phase = creating }},
		"a later election": {campaign, false, func() { m.hasLeader = false }},
		"a new preference": {transferLeadership, true, func() { lead("b") }},
		"a manual move": {transferLeadership, false, func() {
			lead("b")
			m.preferredSince = long
		}},
		"a new connection": {transferLeadership, false, func() {
			lead("b")
			m.connectedSince[2] = stepTime
		}},
		"a lossy link": {transferLeadership, false, func() {
			lead("b")
			m.preferredIsLossy = true
		}},
		"a missing voter":    {followWitness, false, func() { unlist("abcd") }},
		"an unfinished move": {followWitness, false, func() { unlist("ab") }},
		"a lost source": {removeMember, true, func() {
			unlist("ab")
			delete(m.connectedSince, 3)
		}},
		"an unused successor": {removeMember, true, func() {
			m.table.Rows = append(m.table.Rows, store.Member{ID: 4, IsLearner: true, Replaces: 1})
		}},
	} {
		e = placed(active, "abc")
		m = &memberState{machine: "a", id: 1, role: replica.Follower, hasLeader: true}
		m.runState = runState{preferred: "a", preferredSince: stepTime, lastLeader: stepTime}
		m.table.Rows = []store.Member{{ID: 1, Name: "a"}, {ID: 2, Name: "b"}, {ID: 3, Name: "c"}}
		m.recorded, m.connectedSince = m.table, map[group.MemberID]time.Time{2: long, 3: long}
		c.change()
		actions, _ := step(&stored{Entry: e}, m, stepTime)
		if slices.ContainsFunc(actions, func(a action) bool { return a.op == c.op }) != c.due {
			t.Errorf("%s: got %v", name, actions)
		}
	}
}

func TestDecisionOnTheFilesOfAMachine(t *testing.T) {
	stops := []operation{finishArchive, stopMember}
	for name, c := range map[string]struct {
		phase                    phase
		machines                 string
		erase, copying, admitted bool
		want                     []operation
		busy                     bool
	}{
		"active":  {phase: active, machines: "a", admitted: true, want: []operation{startMember}},
		"copying": {phase: deleted, machines: "a", copying: true, want: []operation{startMember}},
		"copying after clients": {
			phase: deleted, machines: "a", copying: true, admitted: true, want: stops, busy: true,
		},
		"kept":           {phase: deleted, machines: "a", want: append(stops, keepCopy)},
		"kept elsewhere": {phase: deleted, machines: "b", want: stops},
		"purged":         {phase: purged, machines: "a", want: stops},
		"erasable": {
			phase: purged, machines: "a", erase: true, want: append(stops, eraseFiles),
		},
	} {
		s := &stored{Entry: placed(c.phase, c.machines), erase: c.erase}
		if c.copying {
			s.CopyingSince = stepTime
		}
		m := &memberState{machine: "a", runState: runState{admitted: c.admitted}}
		actions, busy := step(s, m, stepTime)
		var got []operation
		for _, a := range actions {
			got = append(got, a.op)
		}
		if !slices.Equal(got, c.want) || busy != c.busy {
			t.Errorf("%s: got %v, busy %t", name, got, busy)
		}
	}
}

// Each member is its recorded name, or "_" for one whose machine is being replaced under the same
// name. "~" marks a learner, and "!" a member that is down. The first one decides, on machine a.
func TestDecisionOnLeavingACluster(t *testing.T) {
	for name, c := range map[string]struct {
		machines, members string
		edit              func(*memberState)
		leaves, settled   bool
	}{
		"listed":                {machines: "ab", members: "a b", settled: true},
		"a voter is missing":    {machines: "abc", members: "a b"},
		"listed, as a learner":  {machines: "ab", members: "_~ b"},
		"a successor learns":    {machines: "ab", members: "a b b~"},
		"renamed":               {machines: "bz", members: "z b", settled: true},
		"renamed in the entry":  {machines: "ab", members: "z b a"},
		"moved":                 {machines: "bc", members: "a b c", leaves: true},
		"a target learns":       {machines: "bc", members: "a b c~"},
		"a target is down":      {machines: "bc", members: "z b! c"},
		"an unwanted learner":   {machines: "bc", members: "a~ b", leaves: true},
		"replaced":              {machines: "abc", members: "_ a b! c", leaves: true},
		"the successor is down": {machines: "abc", members: "_ a! b c"},
		"no leader": {
			machines: "bc", members: "a b c", edit: func(m *memberState) { m.hasLeader = false },
		},
		"not in the table": {
			machines: "bc", members: "a b c", edit: func(m *memberState) { m.id = 9 },
		},
		"a joint configuration": {machines: "bc", members: "a b c", edit: func(m *memberState) {
			m.table.Config.VotersOutgoing = []group.MemberID{1}
		}},
	} {
		m := &memberState{machine: "a", id: 1, hasLeader: true}
		m.connectedSince = make(map[group.MemberID]time.Time)
		for i, word := range strings.Fields(c.members) {
			row := store.Member{
				ID: group.MemberID(i + 1), Name: strings.Trim(word, "_~!"),
				IsLearner: strings.Contains(word, "~"),
			}
			m.table.Rows = append(m.table.Rows, row)
			if i > 0 && !strings.Contains(word, "!") {
				m.connectedSince[row.ID] = stepTime
			}
		}
		if c.edit != nil {
			c.edit(m)
		}
		e := placed(active, c.machines)
		leaves, settled := m.shouldLeave(e), compare(m.table, e.Machines, m.reachable).settled()
		if leaves != c.leaves || settled != c.settled {
			t.Errorf("%s: leaves %t, settled %t", name, leaves, settled)
		}
	}
}
