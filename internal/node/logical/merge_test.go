package logical

import (
	"testing"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/replica/group"
)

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
		want  historyChoice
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
		if got := chooseHistory(current, recovered, machines, gone, false); got != c.want {
			t.Errorf("%s: the choice is %d, want %d", name, got, c.want)
		}
		current = current.abandoning(recovered)
		if chooseHistory(current, recovered, machines, gone, false) != keepCurrent {
			t.Errorf("%s: an abandoned recovery returns", name)
		}
	}
}

func TestDeletionThatTheOnlyMemberHasMissed(t *testing.T) {
	current := &Entry{ID: 1, Version: 5, Phase: active, Machines: []string{"a"}}
	newer := current.deletion(nil, 0)
	newer.Version++
	leader := clusterStatus{
		Version: 5, HasCopy: true, Member: &clusterspb.LogicalMember{Role: roleLeader},
		Voters: []group.MemberID{1},
	}
	for versionOfB, want := range map[uint64]historyChoice{5: keepCurrent, 6: takeNewer} {
		got := chooseHistory(current, newer, []*machineStatus{
			{name: "a", Clusters: map[uint64]clusterStatus{1: leader}},
			{name: "b", Clusters: map[uint64]clusterStatus{1: {Version: versionOfB}}},
			{name: "c", Clusters: map[uint64]clusterStatus{1: {Version: 6}}},
		}, nil, false)
		if got != want {
			t.Errorf("b has version %d: the choice is %d, want %d", versionOfB, got, want)
		}
	}
}
