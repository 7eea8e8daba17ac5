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
