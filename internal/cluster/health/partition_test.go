package health

import (
	"strings"
	"testing"
)

func TestVerdictDuringAPartition(t *testing.T) {
	down := func(m *Member) {
		*m = Member{ID: m.ID, Name: m.Name, Observed: []Observation{Unreached("")}}
	}
	unseen := func(m *Member) {
		down(m)
		*m = m.Unconfirmed()
	}
	leaderless := func(m *Member) { m.Leads, m.HasLeader, m.Confirmed = false, false, false }
	cutOff := func(m *Member) { m.Disconnected = []string{"c"} }
	works := func(*Member) {}
	for _, c := range []struct {
		members        [3]func(*Member)
		verdict        string
		advisesToStart bool
	}{
		{[3]func(*Member){works, works, works}, "are healthy; a is the leader", false},
		{[3]func(*Member){works, works, down}, "c is unreachable", true},
		{[3]func(*Member){works, works, unseen}, "c is unreachable", false},
		{[3]func(*Member){cutOff, cutOff, leaderless}, "partitioned from a, which leads", false},
		{[3]func(*Member){leaderless, down, down}, "Writes fail. no quorum: 1 of 3", true},
		{[3]func(*Member){leaderless, unseen, unseen}, "a is partitioned from a majority", false},
		// One member cannot be a quorum, even if it is running.
		{[3]func(*Member){leaderless, down, unseen}, "Writes fail. no quorum: 1 of 3", true},
	} {
		s := healthyStore("", "abc")
		for i, change := range c.members {
			change(&s.Members[i])
		}
		r := Present(Facts{Root: s})
		got := r.Verdict.Text
		if r.Verdict.Finding != nil {
			got += " " + r.Verdict.Finding.Message
		}
		starts := r.Findings.Where(func(f Finding) bool {
			return strings.HasPrefix(f.Remedy, "start")
		})
		if !strings.Contains(got, c.verdict) || (len(starts) > 0) != c.advisesToStart {
			t.Errorf("want %q, got %q with the findings %#v", c.verdict, got, r.Findings)
		}
	}
}
