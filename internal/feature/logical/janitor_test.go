package logical

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/client/clusterspb"
)

// surveyOf returns the responses of machines that have the given zones, and whose names are a, b
// and so on. The zone "!" is a machine that is down, and "?" one without a zone. a leads e.
func surveyOf(e *Entry, zones string) (machines []*machineStatus) {
	lead := clusterStatus{Member: &clusterspb.LogicalMember{Role: roleLeader, Settled: true}}
	for i, zone := range zones {
		s := &machineStatus{name: string(rune('a' + i)), Zone: strings.Trim(string(zone), "?!")}
		if machines = append(machines, s); zone == '!' {
			s.err = errors.New("down")
		} else {
			lead.Reachable = append(lead.Reachable, s.name)
		}
	}
	if machines[0].err == nil {
		machines[0].Clusters = map[uint64]clusterStatus{e.ID: lead}
	}
	return machines
}

func TestAutomaticMoves(t *testing.T) {
	c := []string{"c"}
	for name, test := range map[string]struct {
		zones  string
		causes moveCauses
		pinned bool
		want   string // the new machines, or a part of the error
	}{
		"down": {zones: "12!3", causes: moveCauses{spreads: 1}},
		"lost": {
			zones: "12!13", causes: moveCauses{lost: c}, pinned: true, want: "abe",
		},
		"lost only by the root": {zones: "1233", causes: moveCauses{lost: c}},
		"lost without a leader": {zones: "!2!3", causes: moveCauses{lost: c}},
		"lost without a spare":  {zones: "12!", causes: moveCauses{lost: c}, want: "too few"},
		"drained":               {zones: "1231", causes: moveCauses{drained: c}, want: "abd"},
		"replaced": {
			zones: "12331", causes: moveCauses{successors: map[string]string{"c": "e"}},
			want: "abe",
		},
		"new zone":       {zones: "1123", causes: moveCauses{spreads: 1}, want: "adc"},
		"no better zone": {zones: "1122", causes: moveCauses{spreads: 1}},
		"unknown zone":   {zones: "11?3", causes: moveCauses{spreads: 1}},
		"named machines": {zones: "1123", causes: moveCauses{spreads: 1}, pinned: true},
		"too many moves": {zones: "1123"},
	} {
		e := &Entry{ID: 1, Phase: active, Machines: []string{"a", "b", "c"}, Placed: !test.pinned}
		v := newView(map[uint64]*Entry{1: e}, test.causes.drained)
		next, _, err := test.causes.plan(v, e, surveyOf(e, test.zones))
		got := message(err)
		if next != nil {
			got = strings.Join(next.Machines, "")
		}
		if !strings.Contains(got, test.want) || test.want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}

func TestFewerReplicasKeepTheBestMachines(t *testing.T) {
	e := &Entry{Machines: []string{"a", "b", "c", "d", "e"}}
	got, err := newPlanner(newView(nil, nil), surveyOf(e, "11!23"), e, 0).choose(e.Machines, 3)
	if err != nil || strings.Join(got, "") != "ade" {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestPlacementUsesCapacity(t *testing.T) {
	e := new(Entry)
	machines := surveyOf(e, "?????")
	for i, c := range []*clusterspb.MachineCapacity{
		{MemoryBytes: new(int64(1 << 20))}, {DiskBytes: new(int64(1 << 30))},
		{Files: new(int64(3))}, {MemoryBytes: new(int64(memberMemoryBytes))},
	} {
		machines[i].Capacity = c
	}
	choose := func(count int) string {
		return fmt.Sprint(newPlanner(newView(nil, nil), machines, e, 1<<30).choose(nil, count))
	}
	if got := choose(2); got != "[e d] <nil>" {
		t.Errorf("two replicas: %s", got)
	}
	reserveMove(e, []string{"d"}, machines)
	if got := choose(2); got != "[e d] <nil>" || !machines[3].mayLackMemory(1) {
		t.Errorf("an estimate must warn, but not block: %s", got)
	}
	want := regexp.MustCompile(`a has .* memory.*b has .* disk space.*c can open 3 `)
	if got := choose(3); !want.MatchString(got) {
		t.Errorf("three replicas: %s", got)
	}
}

func TestFormerNamesAreLimited(t *testing.T) {
	e := new(Entry)
	for i := range maxFormerNames + 2 {
		names := &clusterspb.ClusterNames{Names: []string{fmt.Sprint("n", i)}}
		err := e.rename(&clusterspb.ClusterUpdateRequest{ClientNames: names})
		if isRejection(err) != (i > maxFormerNames) {
			t.Fatalf("with %d former names: %v", i, err)
		}
	}
}

func TestJanitorActsOnEachCauseAlone(t *testing.T) {
	for name, c := range map[string]struct {
		machines, zones string
		causes          moveCauses
		want            string // the holders afterward, or "" if no survey is due
	}{
		"idle":     {"ab", "112", moveCauses{}, ""},
		"drained":  {"ab", "112", moveCauses{drained: letters("b")}, "abc"},
		"lost":     {"ab", "1!2", moveCauses{lost: letters("b")}, "abc"},
		"replaced": {"ab", "112", moveCauses{successors: map[string]string{"a": "c"}}, "abc"},
		"new zone": {"ab", "112", moveCauses{spreads: 1}, "abc"},
		"moved":    {"ab>ac", "112", moveCauses{}, "ac"},
	} {
		e, got := placed(active, c.machines), ""
		o := &observation{view: viewOf(e), machines: surveyOf(e, c.zones), now: stepTime}
		e.Placed, o.drained = true, c.causes.drained
		due := o.isDue(e, &c.causes)
		if next, _, _ := o.step(e, &c.causes); next != nil {
			got = strings.Join(next.holders(), "")
		}
		if got != c.want || due != (c.want != "") || c.causes.spreads != 0 {
			t.Errorf("%s: due %t, holders %q, %+v", name, due, got, c.causes)
		}
	}
}

func TestReservedQuotaCountsTwice(t *testing.T) {
	e := placed(active, "a")
	machines := surveyOf(e, "??")
	for _, s := range machines {
		s.ReservedQuota = 1 << 30
		s.Capacity = &clusterspb.MachineCapacity{DiskBytes: new(int64(4 << 30))}
	}
	reserveMove(e, letters("ab"), machines)
	if left := *machines[1].Capacity.DiskBytes; left != 2<<30-memberDiskBytes {
		t.Errorf("the target of a move has %d bytes left", left)
	}
	for quota, fits := range map[int64]bool{3 << 30: true, 3<<30 + 1: false} {
		next := new(*e)
		next.QuotaBytes = quota
		if err := checkReservations(e, next, machines); (err == nil) != fits {
			t.Errorf("a quota of %d: %v", quota, err)
		}
	}
}
