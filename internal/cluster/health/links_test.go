package health

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestLinkOfAServingClusterIsAWarning(t *testing.T) {
	for fault, wantTolerates := range map[Code]int{PeerPortClosed: 1, LargePacketsLost: 0} {
		f := Facts{Root: healthyStore("", "abc")}
		f.Root.Members[1].Links = []Link{{Peer: "c", Fault: fault}}
		r := Assess(f)
		if len(r.Findings) != 1 || !r.Findings.Healthy() || r.Tolerates != wantTolerates {
			t.Errorf("%s: %+v", fault, r)
		}
		// Without a, the quorum would depend on that link.
		if got := CanStop(f, f.Root.Members[0]); (got == nil) != (wantTolerates == 1) {
			t.Errorf("%s: obstacles %v", fault, got)
		}
	}
}

func TestObstacleNamesTheLink(t *testing.T) {
	f := Facts{Root: healthyStore("", "abc")}
	f.Root.Members[1].Links = []Link{{Peer: "c", Fault: LargePacketsLost}}
	got := CanStop(f, f.Root.Members[0])
	if len(got) != 1 || len(got[0].Findings) != 1 || got[0].Findings[0].Code != LargePacketsLost {
		t.Errorf("got %#v", got)
	}
}

func TestRunningMemberIsNotToBeStarted(t *testing.T) {
	for name, c := range map[string]Member{
		"first start": Absent("c", NotStarted, ""),
		"unreachable": Absent("c", Unreachable, ""),
		"no leader":   {Name: "c", Running: true},
	} {
		f := Facts{healthyStore("", "abc"), []Store{healthyStore("shop", "abc")}}
		c.ID = "c"
		f.Root.Members[2], f.Logical[0].Members[2] = c, Absent("c", CopyMissing, "")
		if all := Assess(f).Findings; !advisesStart(all) {
			t.Errorf("%s, without a sign that c is running: %#v", name, all)
		}
		f.Root.Members[0].Links = []Link{{Peer: "c", Fault: OneWayLink, Error: "refused"}}
		all := Assess(f).Findings
		groups := all.Group()
		if advisesStart(all) || len(groups) != 1 || groups[0].Severity != Error ||
			groups[0].Findings[0].Message != "c reaches a, but a cannot reach c: refused" {
			t.Errorf("%s: %#v", name, groups)
		}
	}
}

func advisesStart(all Findings) bool {
	return len(all.Where(func(f Finding) bool { return strings.HasPrefix(f.Remedy, "start") })) > 0
}

func TestLinkDoesNotExplainAnotherMember(t *testing.T) {
	s := healthyStore("", "abcde")
	s.Members[0].Links = []Link{{Peer: "b", Fault: OneWayLink}}
	s.Members[4] = Member{ID: "e", Name: "e", Observed: one(Unreachable, "")}
	if all := s.Findings(); len(all.Group()) != 2 || !advisesStart(all) {
		t.Errorf("got %#v", all)
	}
}

func TestClockSkewNamesTheOutlier(t *testing.T) {
	ahead := func(peer string, offset time.Duration) Link {
		return Link{Peer: peer, ClockOffset: offset}
	}
	const outlier = "[the clock of a is 1m0s behind b, and 1m0s behind c]"
	for name, c := range map[string]struct {
		links [3][]Link
		want  string
	}{
		"its own view": {[3][]Link{{ahead("b", time.Minute), ahead("c", time.Minute)}}, outlier},
		"all views": {[3][]Link{
			{ahead("b", time.Minute), ahead("c", time.Minute)},
			{ahead("a", -time.Minute)}, {ahead("a", -time.Minute)},
		}, outlier},
		"one pair": {[3][]Link{{ahead("b", time.Minute)}}, "[the clock of b is 1m0s ahead of a]"},
	} {
		s := healthyStore("", "abc")
		for i, links := range c.links {
			s.Members[i].Links = links
		}
		if all := s.Findings(); fmt.Sprint(all) != c.want || !all.Healthy() {
			t.Errorf("%s: got %v", name, all)
		}
	}
}
