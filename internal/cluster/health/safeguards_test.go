package health

import (
	"testing"

	"github.com/kvorum/kvorum/client/memberspb"
)

func TestOnlyKnownSafeguardsAreCompared(t *testing.T) {
	s := healthyStore("", "abcde") // d and e run an earlier release
	s.Members[0].Safeguards = map[string]string{"max-leases": "5", "archive": "x"}
	s.Members[1].Safeguards = map[string]string{"max-leases": NotSet, "archive": ""}
	s.Members[2].Safeguards = map[string]string{"max-leases": "5", "later-flag": "set"}
	const want = "the members differ in --max-leases (a, c: 5; b: not set)"
	if all := s.Findings(); len(all) != 1 || all[0].Message != want || !all.Healthy() {
		t.Errorf("got %v, want the warning %q", all, want)
	}
	if obstacles := CanStop(Facts{Root: s}, s.Members[1]); obstacles != nil {
		t.Error("b cannot restart:", obstacles)
	}
}

func TestWrongArchiveKeyNamesItsMember(t *testing.T) {
	s := healthyStore("", "abc")
	a, b := &s.Members[0], &s.Members[1]
	a.Safeguards = map[string]string{"archive": LockedArchive}
	for _, c := range []struct {
		seen, problem string
		want          int
	}{{"x", "wrong key", 1}, {"x", "", 0}, {LockedArchive, "full", 0}, {"", "full", 0}} {
		b.Safeguards = map[string]string{"archive": c.seen}
		a.Archive, b.Archive = new(memberspb.Archive), &memberspb.Archive{Problem: c.problem}
		if got := s.Findings().about(*a); len(got) != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}
