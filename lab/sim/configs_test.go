package sim

import (
	"strings"
	"testing"

	"github.com/kvorum/kvorum/replica/group"
)

func ids(n ...group.MemberID) []group.MemberID { return n }

func TestDisjointQuorums(t *testing.T) {
	voters := func(n ...group.MemberID) group.Configuration {
		return group.Configuration{Voters: n}
	}
	for _, c := range []struct {
		name string
		a, b group.Configuration
		want bool
	}{
		{"the same", voters(1, 2, 3), voters(1, 2, 3), false},
		{"one more", voters(1, 2, 3), voters(1, 2, 3, 4), false},
		{"one for another", voters(1, 2, 3), voters(1, 2, 4), true}, // {2,3} and {1,4}
		{"two for two", voters(1, 2, 3), voters(1, 4, 5), true},
		{"one to three", voters(1), voters(1, 2, 3), true},
		{"one to two", voters(1), voters(1, 2), false},
		{
			"into a joint one", voters(1, 2, 3),
			group.Configuration{Voters: ids(1, 4, 5), VotersOutgoing: ids(1, 2, 3)}, false,
		},
		{
			"out of a joint one",
			group.Configuration{Voters: ids(1, 4, 5), VotersOutgoing: ids(1, 2, 3)},
			voters(1, 4, 5), false,
		},
		{
			"learners decide nothing", voters(1, 2, 3),
			group.Configuration{Voters: ids(1, 2, 3), Learners: ids(4, 5, 6, 7)}, false,
		},
	} {
		if a, b, got := disjointQuorums(c.a, c.b); got != c.want {
			t.Errorf("%s: %v (%v and %v), want %v", c.name, got, a, b, c.want)
		}
	}
}

// TestConfigurationInvariants feeds invalid configuration changes to the invariant checks.
func TestConfigurationInvariants(t *testing.T) {
	with := func(voters ...group.MemberID) group.Configuration {
		return group.Configuration{Voters: voters}
	}
	for _, c := range []struct {
		index group.Index
		to    group.Configuration
		want  string
	}{
		{10, with(1, 2), ""},
		{10, with(1, 2), ""},
		{10, with(1, 3), "configurations differ at entry 10"},
		{5, with(1, 2, 3, 4), "other members reached entry 10 without applying"},
		{20, with(1, 2, 3), "entry 20 adds member 3 again, which entry 10 removed"},
		{20, with(1, 4, 5, 6), "after it do not intersect"},
	} {
		known := newConfigs(ids(1, 2, 3))
		if err := known.changed(10, with(1, 2)); err != nil {
			t.Fatal(err)
		}
		err := known.changed(c.index, c.to)
		if got := ""; err != nil {
			if got = err.Error(); c.want == "" || !strings.Contains(got, c.want) {
				t.Errorf("entry %d to %+v: %q, want %q", c.index, c.to, got, c.want)
			}
		} else if c.want != "" {
			t.Errorf("entry %d to %+v: no error, want %q", c.index, c.to, c.want)
		}
	}
}
