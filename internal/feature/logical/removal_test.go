package logical

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica/group"
)

var errUnavailable = errors.New("unavailable")

// copiesOf describes the machines a, b, c and so on by the states of their copies of cluster 1. A
// star marks a voter, and "<" a machine whose successor has started. The member on a leads, if it
// runs.
func copiesOf(states string) (machines []*machineStatus) {
	var voters []group.MemberID
	for i, state := range strings.Fields(states) {
		s := &machineStatus{id: group.MemberID(i + 1), name: string(rune('a' + i))}
		state, votes := strings.CutSuffix(state, "*")
		state, s.outgoing = strings.CutPrefix(state, "<")
		role := roleLearner
		if votes {
			voters, role = append(voters, s.id), "follower"
		}
		s.Clusters = map[uint64]clusterStatus{1: map[string]clusterStatus{
			"empty":   {NoFiles: true},
			"files":   {HasCopy: true},
			"failing": {Problem: "input/output error", Member: new(clusterspb.LogicalMember)},
			"up": {HasCopy: true, Member: &clusterspb.LogicalMember{
				Id: uint64(s.id), Role: role, Ready: true, HasLeader: true,
			}},
			"unready": {Member: &clusterspb.LogicalMember{Id: uint64(s.id), Role: role}},
			"cutoff": {Member: &clusterspb.LogicalMember{
				Id: uint64(s.id), Role: role, Ready: true,
			}},
		}[state]}
		if state == "down" || state == "slow" {
			s.err, s.slow = errUnavailable, state == "slow"
		}
		machines = append(machines, s)
	}
	if first := machines[0].Clusters[1]; first.Member != nil {
		first.Member.Role, first.Voters = roleLeader, voters
		machines[0].Clusters[1] = first
	}
	return machines
}

// guardOf returns the guard of a deleted cluster on the machines a, b and c, of which c is drained.
// If to is not empty, the cluster has been moving to those machines for a minute. The guard
// receives one survey after another, and then the last one again.
func guardOf(to string, surveys ...[]*machineStatus) *RemovalGuard {
	e := &Entry{ID: 1, Name: "shop", Phase: deleted, Machines: []string{"a", "b", "c"}}
	if to != "" {
		e = e.movedTo(strings.Fields(to))
		e.CopyingSince = time.Now().Add(-time.Minute)
	}
	v := newView(map[uint64]*Entry{1: e}, []string{"c"})
	return &RemovalGuard{
		view: func() *view { return v }, upgraded: func() bool { return true },
		observe: func(context.Context, statusQuery) *observation {
			o := &observation{view: v, machines: surveys[0], upgraded: true, now: time.Now()}
			surveys = surveys[min(1, len(surveys)-1):]
			return o
		},
	}
}

func TestDecisionOnRemovalsWithADeletedCluster(t *testing.T) {
	for _, c := range []struct{ name, to, states, removable string }{
		{"before a move", "", "files files files none", "cd"},
		{"before a rebuild", "", "files files none none", "cd"},
		{"the last copy", "", "empty empty files none", "abd"},
		{"a failing rebuild", "a b c", "up* up* failing* none", "cd"},
		{"an interrupted rebuild", "a b c", "up* up* down* none", "cd"},
		{"unverified files", "a b c", "files files files none", "d"},
		{"a failed learner", "a b d", "up* up* up* failing", "cd"},
		{"a failure after the promotion", "a b d", "up* up* up* failing*", ""},
		{"a move off a lost machine", "a b d", "up* up* down* up", "c"},
		{"a move with a second fault", "a b d", "up* down* up* up", ""},
		{"a move off two machines", "a d e", "up* up* up* failing failing", "de"},
		{"a target that is lost", "d", "up* up* up* down", "d"},
		{"a target that is lost after its promotion", "d", "up* up* up* down*", ""},
		{"a target that is catching up", "d", "up* up* up* up", ""},
		{"a source that has been emptied", "a d e", "up* empty up* down* empty", "b"},
		{"a move without a quorum", "a b d", "files empty empty empty", "bcd"},
		{"a move that can resume", "a b d", "files down down empty", ""},
		{"a move to one replica", "a", "up* up* up* none", "d"},
	} {
		machines, removable := copiesOf(c.states), ""
		synctest.Test(t, func(t *testing.T) {
			g := guardOf(c.to, machines)
			for _, s := range machines {
				if g.CheckRemoval(t.Context(), s.name, s.err == nil) == nil {
					removable += s.name
				}
			}
		})
		if removable != c.removable {
			t.Errorf("%s: machines %q can be removed, want %q", c.name, removable, c.removable)
		}
	}
}

func TestReplacedMachineIsNeededUnlessTheOthersHaveAQuorum(t *testing.T) {
	e := &Entry{ID: 1, Machines: []string{"a", "b", "c"}}
	for states, want := range map[string]bool{
		"up* up* up*": false, "up* down* up*": true, "up* down* up* up": true,
		"up* up* up* up*": false, "up* up* down*": false, "up* up* up* down*": true,
	} {
		if needed := needsMachine(e, copiesOf(states), 3); needed != want {
			t.Errorf("%s: machine c is needed: %t, want %t", states, needed, want)
		}
	}
}

func TestRemovalWaitsForTheElectionOfADeletedCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for states, allowed := range map[string]bool{
			"up* up* up*": true, "up* failing* up*": false,
		} {
			g := guardOf("a b c", copiesOf("files files files"), copiesOf(states))
			if err := g.CheckRemoval(t.Context(), "c", true); (err == nil) != allowed {
				t.Errorf("%s: %v", states, err)
			}
		}
	})
}

func TestDecisionOnTheHandoverOfADeletedCluster(t *testing.T) {
	for states, allowed := range map[string]bool{
		"up* up* up* up": false, "up* up* up* failing": true, "up* up* up* failing*": false,
		"up* down* up* failing": false, "up* up* up* down": true,
	} {
		machines := copiesOf(states)
		machines[2].outgoing = true
		g := guardOf("a b d", machines)
		if err := g.CheckRemoval(t.Context(), "c", true); (err == nil) != allowed {
			t.Errorf("%s, with another name: %v", states, err)
		}
		machines[3].name = "c"
		g = guardOf("a b c", machines)
		err := g.CheckReplacement(t.Context(), store.Member{ID: 3, Name: "c"}, true)
		if (err == nil) != allowed {
			t.Errorf("%s, with the same name: %v", states, err)
		}
	}
}

// The purge of a deleted cluster waits for a removed machine until that is drained.
func TestRemovedSourceOfAMoveCanBeDrained(t *testing.T) {
	req := &clusterspb.ClusterDrainRequest{Machine: "b"}
	if _, err := planDrain(guardOf("a").view(), copiesOf("up*"), req); err != nil {
		t.Error(err)
	}
	req.Machine = "misspelled"
	if _, err := planDrain(guardOf("a").view(), copiesOf("up*"), req); err == nil {
		t.Error("an unknown machine can be drained")
	}
}

// placed returns cluster 1 on the given machines. "ab>cd" is a move from a and b to c and d.
func placed(p phase, machines string) *Entry {
	from, to, moves := strings.Cut(machines, ">")
	e := &Entry{ID: 1, Name: "shop", Port: 1, Phase: p, Machines: letters(from)}
	if moves {
		return e.movedTo(letters(to))
	}
	return e
}

// observationOf returns a catalog that has only e, with the survey of copiesOf.
func observationOf(e *Entry, states string) *observation {
	return &observation{view: viewOf(e), machines: copiesOf(states), upgraded: true, now: stepTime}
}

func TestDecisionOnRemovalsWithAnActiveCluster(t *testing.T) {
	for _, c := range []struct{ machines, states, removable string }{
		{"abc", "up* up* down* none", "cd"},
		{"abc", "none down down down", "d"},
		{"abc>abd", "up* up* up* none", ""},
		{"a>b", "none none none", "c"},
		{"abc>abd", "up* up* none up*", "c"},
	} {
		o := observationOf(placed(active, c.machines), c.states)
		for _, s := range o.machines {
			err := o.checkRemoval(o.sorted, s.name, s.err == nil)
			if (err == nil) != strings.Contains(c.removable, s.name) {
				t.Errorf("%+v: machine %s: %v", c, s.name, err)
			}
		}
	}
}

// The third and the fourth machine have the name c. The third leaves: it is the old machine, or the
// new one if the replacement is canceled.
func TestDecisionOnReplacementsKeepsEveryQuorum(t *testing.T) {
	for _, c := range []struct {
		phase                   phase
		machines, states, stage string
		allowed                 bool
	}{
		{active, "c", "none none up* none", "start", true},
		{active, "abc", "up* up* up* up", "end", false},
		{active, "abc", "up* up* down up*", "end", false},
		{active, "abc", "up* down* none up", "end", false},
		{active, "abc", "up* up* none up*", "end", true},
		{active, "ab", "down down none none", "end", true},
		{active, "abc", "up* up* up up*", "cancel", true},
		{active, "abc", "up* down* up* none", "cancel", false},
		{active, "abc", "up* up* up* none", "old release", true},
		{active, "abc", "up* down* up* none", "old release", false},
		{deleted, "abc", "files empty files empty", "end", false},
		{deleted, "c", "none none files files", "end", true},
		{deleted, "c", "files none files empty", "end", false},
		{deleted, "c", "none none files up", "end", false},
		{deleted, "c>c", "none none files files", "end", false},
		{deleted, "c", "none none files empty", "cancel", false},
		{deleted, "c", "none none empty empty", "cancel", true},
		{deleted, "abc", "files files files empty", "cancel", true},
	} {
		o := observationOf(placed(c.phase, c.machines), c.states)
		o.view = viewOf(o.entries[1], &Entry{Phase: active, Machines: letters("z")})
		o.machines[3].name, o.upgraded = "c", c.stage != "old release"
		leaving, old := store.Member{ID: 3, Name: "c", IsLearner: true}, o.machines[2]
		if c.stage == "cancel" {
			leaving.Replaces, old = 4, o.machines[3]
		}
		old.outgoing = true
		g := RemovalGuard{
			view: func() *view { return o.view }, upgraded: func() bool { return o.upgraded },
			observe: func(context.Context, statusQuery) *observation { return o },
		}
		err := g.CheckReplacement(t.Context(), leaving, c.stage == "end" || c.stage == "cancel")
		if (err == nil) != c.allowed {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// situationOf returns a cluster and its survey. Besides a phase, state may be "copying", or "old"
// for a deleted cluster below level.ClusterSettings.
func situationOf(state, machines, states string) (*observation, *Entry) {
	e := placed(phase(state), machines)
	o := observationOf(e, states)
	switch state {
	case "copying":
		e.Phase, e.CopyingSince = deleted, stepTime
	case "old":
		e.Phase, o.upgraded = deleted, false
	}
	return o, e
}

// Machine c is removed.
func TestDecisionOnSparingAMachine(t *testing.T) {
	for _, c := range []struct {
		name, state, machines, states string
		spares                        bool
	}{
		{"an active cluster", "active", "abc", "up* up* up*", false},
		{"one other copy", "deleted", "abc", "files empty empty", false},
		{"a copy that is leaving too", "deleted", "abc", "files <files files", false},
		{"a handover", "deleted", "abc", "files files <files down", false},
		{"another one's handover", "deleted", "abc", "files files files <none", true},
		{"a handover without a response", "deleted", "abc", "files files <slow", true},
		{"a handover that is only slow", "copying", "abcde", "up* up* <up* up* slow*", false},
		{"a source that is not listed", "deleted", "abc>ab", "files files", false},
		{"a leader that can still copy", "copying", "abc>abc", "unready* empty empty", false},
		{"a learner that replaces", "copying", "abc>abc", "up* up* up down*", true},
		{"a learner that fails", "copying", "abcd", "up* up* failing down*", true},
	} {
		if o, e := situationOf(c.state, c.machines, c.states); o.canSpare(e, "c") != c.spares {
			t.Errorf("%s: got the opposite", c.name)
		}
	}
}

// Machine c, which has the ID 3, leaves the root.
func TestDecisionOnAVeto(t *testing.T) {
	type request func(*observation, *Entry) veto
	running := func(o *observation, e *Entry) veto {
		return o.vetoOnRunning(e, "c", o.machines[2].Clusters[e.ID])
	}
	kept := func(o *observation, e *Entry) veto { return o.vetoOfKept(e, "c") }
	leaves := func(how departure) request {
		return func(o *observation, e *Entry) veto {
			return o.vetoOnReplacement(e, store.Member{ID: 3, Name: "c"}, how)
		}
	}
	after, first, cancel := leaves(afterHandover), leaves(withoutHandover), leaves(canceled)
	for i, c := range []struct {
		request                 request
		state, machines, states string
		want                    veto
	}{
		{running, "active", "abc>ab", "none none none", stillHosted},
		{running, "active", "abc>ab", "none none empty", noVeto},
		{running, "creating", "abc>ab", "none none none", noVeto},

		{kept, "deleted", "abc", "files files files", noVeto},
		{kept, "deleted", "bc", "none files files", needsCopyForQuorum},
		{kept, "deleted", "bcz", "none files files", needsCopyForQuorum},
		{kept, "deleted", "abc", "empty empty files", needsLastCopy},

		{after, "creating", "abc", "none none none", noVeto},
		{after, "active", "abc", "up* down* none", stillHosted},
		{first, "active", "abc", "up* down* up*", needsOldMachine},
		{first, "active", "bcd", "none up* up* up*", noVeto},
		{first, "active", "bcd", "none up* up* up* cutoff*", needsOldMachine},
		{cancel, "active", "abc", "up* down* up*", needsNewMachine},

		{after, "deleted", "c", "none none files", stillCopying},
		{after, "deleted", "abc", "empty empty files", needsLastCopy},
		{first, "old", "c", "none none files", needsCopyForQuorum},
		{cancel, "old", "c", "none none files", noVeto},
		{cancel, "copying", "abc", "up* down* up*", needsNewMachine},
		{cancel, "copying", "abc", "up* up* up*", noVeto},
	} {
		o, e := situationOf(c.state, c.machines, c.states)
		if got := c.request(o, e); got != c.want {
			t.Errorf("case %d, %s on %s: got %q, want %q", i, c.state, c.states, got, c.want)
		} else if got != noVeto && !isRejection(o.explain(got, e, "c")) {
			t.Errorf("case %d: %q has no remedy", i, got)
		}
	}
}

func TestDrainRequiresASpareMachine(t *testing.T) {
	for _, c := range []struct {
		machine, states string
		allowed         bool
		moving          int // the clusters for which a scale-down waits
	}{
		{"b", "up* up* none", true, 1}, {"c", "up* up* none", true, 0},
		{"b", "up* up*", false, 0}, {"b", "up* up* down", false, 1},
	} {
		o := observationOf(placed(active, "ab"), c.states)
		o.view = viewOf(o.entries[1], &Entry{Phase: active, Machines: letters("a")})
		_, err := planDrain(o.view, o.machines, &clusterspb.ClusterDrainRequest{Machine: c.machine})
		o.drained = []string{c.machine}
		moving, stuck := o.remainingClusters(c.machine)
		if (err == nil) != c.allowed || moving != c.moving ||
			(stuck == nil) != (c.allowed || c.moving > 0) {
			t.Errorf("%+v: %v; %d are moving (%v)", c, err, moving, stuck)
		}
	}
}
