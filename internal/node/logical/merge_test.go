package logical

import (
	"fmt"
	"slices"
	"testing"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/replica/group"
)

const undecided, keepCurrent, takeNewer = "undecided", "current", "newer"

// choose returns which entry a merge records, and the record.
func choose(current, newer *Entry, machines []*machineStatus, gone []string) (string, *Entry) {
	o := &observation{view: newView(nil, gone), machines: machines}
	switch next, _ := o.merge(divergence{current: current, newer: newer}); {
	case next == nil:
		return undecided, nil
	case next.Phase == current.Phase && next.Lineage == "" && next.Version > newer.Version:
		return keepCurrent, next
	case encode(next) == encode(newer):
		return takeNewer, next
	default:
		return encode(next), next
	}
}

func TestWhichHistorySurvives(t *testing.T) {
	member := func(role, lineage string, voters int) *clusterStatus {
		return &clusterStatus{
			Version: 5, HasCopy: true, Member: &clusterspb.LogicalMember{Role: role},
			Lineage: lineage, Voters: make([]group.MemberID, voters),
		}
	}
	var down *clusterStatus
	voter, files := member("follower", "", 3), &clusterStatus{Version: 5, HasCopy: true}
	empty := &clusterStatus{Version: 5, Member: &clusterspb.LogicalMember{Role: roleJoining}}
	starting, ahead := &clusterStatus{Member: empty.Member}, member(roleLeader, "later", 3)
	ahead.Version = 10
	informed := &clusterStatus{Version: 9}
	stopped := &clusterStatus{
		Version: 5, HasCopy: true, Member: &clusterspb.LogicalMember{Role: roleStopped},
	}
	older := &clusterStatus{Version: 5, Member: &clusterspb.LogicalMember{Id: 1, Role: roleLeader}}
	absent, drained := new(clusterStatus), new(clusterStatus)
	leader, joined := member(roleLeader, "", 3), member(roleLeader, "new", 3)
	for name, c := range map[string]struct {
		phase phase
		a, b  *clusterStatus
		want  string
	}{
		"a leader":                    {active, leader, down, keepCurrent},
		"deleted":                     {deleted, files, files, keepCurrent},
		"both work":                   {active, member(roleLeader, "", 1), joined, undecided},
		"an election":                 {active, voter, voter, undecided},
		"a sole voter":                {active, member("follower", "", 1), empty, undecided},
		"a machine is down":           {active, voter, down, undecided},
		"a machine has not joined":    {active, voter, absent, undecided},
		"a member is stopped":         {active, voter, stopped, undecided},
		"a member is starting":        {active, starting, empty, undecided},
		"release 0.3.0":               {active, older, older, undecided},
		"one old copy":                {active, voter, empty, undecided},
		"one old copy and a majority": {active, voter, joined, takeNewer},
		"a machine is drained":        {active, empty, drained, takeNewer},
		"a learner":                   {active, empty, member(roleLearner, "", 3), takeNewer},
		"a leader of the recovery":    {active, joined, down, takeNewer},
		"a restored catalog":          {active, joined, ahead, takeNewer},
		"most machines have it":       {active, informed, down, takeNewer},
		"two recoveries":              {active, empty, ahead, undecided},
		"purged":                      {purged, down, down, takeNewer},
	} {
		names := []string{"a", "b", "c"}
		current := &Entry{ID: 1, Version: 5, Phase: c.phase, Machines: names}
		recovered := &Entry{ID: 1, Version: 9, Lineage: "new", Machines: names}
		var machines []*machineStatus
		var gone []string
		for i, part := range []*clusterStatus{c.a, c.b, {Version: 9, Lineage: "new"}} {
			switch part {
			case absent:
			case drained:
				gone = append(gone, names[i])
			case down:
				machines = append(machines, &machineStatus{name: names[i], err: errUnavailable})
			default:
				machines = append(machines, &machineStatus{
					name: names[i], Clusters: map[uint64]clusterStatus{1: *part},
				})
			}
		}
		got, next := choose(current, recovered, machines, gone)
		if got != c.want || got == keepCurrent && !slices.Contains(next.Abandoned, "new") {
			t.Errorf("%s: the choice is %s, want %s", name, got, c.want)
		}
		current.Abandoned = []string{"new"}
		if got, _ := choose(current, recovered, machines, gone); got != keepCurrent {
			t.Errorf("%s: an abandoned recovery returns", name)
		}
	}
}

func TestDeletionThatTheOnlyMemberHasMissed(t *testing.T) {
	current := &Entry{ID: 1, Version: 5, Phase: active, Machines: []string{"a"}}
	newer := current.in(deleted)
	newer.Version++
	leader := clusterStatus{
		Version: 5, HasCopy: true, Member: &clusterspb.LogicalMember{Role: roleLeader},
		Voters: []group.MemberID{1},
	}
	for versionOfB, want := range map[uint64]string{5: keepCurrent, 6: takeNewer} {
		got, _ := choose(current, newer, []*machineStatus{
			{name: "a", Clusters: map[uint64]clusterStatus{1: leader}},
			{name: "b", Clusters: map[uint64]clusterStatus{1: {Version: versionOfB}}},
			{name: "c", Clusters: map[uint64]clusterStatus{1: {Version: 6}}},
		}, nil)
		if got != want {
			t.Errorf("b has version %d: the choice is %s, want %s", versionOfB, got, want)
		}
	}
}

func TestSettingsFollowTheAncestry(t *testing.T) {
	var updates uint32
	update := func(e *Entry, quota int64, clients ...string) *Entry {
		next := *e
		updates++
		next.QuotaBytes, next.Ancestry = quota, appendLimited(e.Ancestry, updates, maxAncestry)
		if err := next.setNames(nil, clients); err != nil {
			t.Fatal(err)
		}
		return &next
	}
	old := &Entry{Phase: active, QuotaBytes: 1, ClientNames: []string{"x", "y"}} // from 0.4.0
	revoked := update(old, 2, "y")
	late := revoked
	for range maxAncestry {
		late = update(late, 3, "y")
	}
	for name, c := range map[string]struct {
		current, newer *Entry
		want           string
	}{
		"an older catalog":       {old, revoked, "2 [y] [x]"},
		"a descendant":           {revoked, update(revoked, 3, "x"), "3 [x] [y]"},
		"a distant descendant":   {revoked, late, "3 [y] [x]"},
		"a missed revocation":    {revoked, old, "2 [y] [x]"},
		"a missed readmission":   {update(revoked, 3, "x", "y"), revoked, "3 [x y] []"},
		"a fork":                 {update(old, 4, "x", "y"), revoked, "4 [y] [x]"},
		"a fork with a rotation": {revoked, update(old, 4, "z"), "2 [z] [x y]"},
		"a fork without a name":  {revoked, update(old, 4, "x"), "2 [y] [x]"},
		"a late fork":            {update(late, 4, "y"), update(late, 5, "y"), "4 [y] [x]"},
	} {
		_, e := choose(c.current, c.newer.movedTo([]string{"new"}), nil, nil)
		got := fmt.Sprint(e.QuotaBytes, e.ClientNames, e.FormerClientNames)
		if got != c.want || !e.uses("new") || !e.descendsFrom(c.current) {
			t.Errorf("%s: got %s, want %s", name, encode(e), c.want)
		}
	}
}
