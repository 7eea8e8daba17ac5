package host_test

import (
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/host"
)

var expectThree = host.Config{BootstrapExpect: 3, Join: addressesOf("a", "b", "c")}

// wantNoGroup checks that the members keep waiting.
func (g *group) wantNoGroup(names ...string) {
	g.t.Helper()
	advanceClock(5 * time.Second)
	for _, name := range names {
		if all := g.members[name].Members(); all != nil {
			g.t.Fatalf("%s is in a group of %v", name, all)
		}
	}
}

func (g *group) startExpecting(names ...string) {
	g.t.Helper()
	for _, name := range names {
		g.startAt(name, name, expectThree)
	}
}

func (g *group) loseDisks(names ...string) {
	g.t.Helper()
	g.closeMembers(names...)
	for _, name := range names {
		g.network.Wipe(name)
	}
}

func TestSameConfigurationEverywhere(t *testing.T) {
	withFakeClock(t, func(t *testing.T, g *group) {
		g.startExpecting("c", "a")
		g.wantNoGroup("a", "c")
		g.startExpecting("b")
		g.wantVoters("a=a b=b c=c")
		wantSum(t, g.dial("a", "b", "c"), "1", "1")
		for i, name := range []string{"a", "b", "c"} {
			g.loseDisks(name)
			g.startExpecting(name)
			g.wantVoters("a=a b=b c=c")
			g.addAt(name, 2+i)
		}
		g.startExpecting("d")
		g.wantVoters("a=a b=b c=c d=d")
	})
}

// TestNoBootstrapWhileAGroupMayExist: only c has data. Enough empty members are running, but c is
// first unreachable, and then has no quorum.
func TestNoBootstrapWhileAGroupMayExist(t *testing.T) {
	withFakeClock(t, func(t *testing.T, g *group) {
		g.startExpecting("a", "b", "c")
		g.wantVoters("a=a b=b c=c")
		g.closeMembers("c")
		g.loseDisks("a", "b")
		cfg := host.Config{BootstrapExpect: 3, Join: addressesOf("a", "b", "c", "d")}
		for _, name := range []string{"a", "b", "d"} {
			g.startAt(name, name, cfg)
		}
		g.wantNoGroup("a", "b", "d")
		g.startAt("c", "c", cfg)
		g.wantNoGroup("a", "b", "d")
	})
}

// TestBootstrapIsInterrupted stops a member at each stage of the bootstrap, with and without the
// loss of its disk.
func TestBootstrapIsInterrupted(t *testing.T) {
	t.Parallel()
	for step := range 6 {
		withFakeClock(t, func(t *testing.T, g *group) {
			g.startExpecting("a", "b", "c")
			advanceClock(time.Duration(step/2) * 70 * time.Millisecond)
			name := []string{"a", "b", "c"}[step%3]
			g.network.Crash(name)
			g.closeMembers(name)
			if step%2 == 0 {
				g.network.Wipe(name)
			}
			g.startExpecting(name)
			g.wantVoters("a=a b=b c=c")
			g.addAt("a", 1)
			g.addAt("b", 2)
			g.addAt("c", 3)
		})
	}
}

// TestMemberAgreesToOneSetOfFounders: c has agreed to a group with a and b, which may have started
// unnoticed. After a restart, it finds d and e instead.
func TestMemberAgreesToOneSetOfFounders(t *testing.T) {
	withFakeClock(t, func(t *testing.T, g *group) {
		blocked := host.Config{BootstrapExpect: 3, Join: addressesOf("a", "b", "c", "down")}
		g.startAt("a", "a", blocked)
		g.startAt("b", "b", blocked)
		g.startExpecting("c")
		g.wantNoGroup("a", "b", "c")
		g.closeMembers("c")
		for _, name := range []string{"c", "d", "e"} {
			g.startAt(name, name, host.Config{BootstrapExpect: 3, Join: addressesOf("c", "d", "e")})
		}
		g.wantNoGroup("c", "d", "e")
	})
}

func TestLearnersDoNotCountForBootstrap(t *testing.T) {
	withFakeClock(t, func(t *testing.T, g *group) {
		cfg := host.Config{BootstrapExpect: 2, Join: addressesOf("a", "b", "c")}
		g.startAt("a", "a", cfg)
		g.startAt("b", "b", cfg)
		cfg.Learner = true
		g.startAt("c", "c", cfg)
		g.wantVoters("a=a b=b c=c(learner)")
	})
}

func TestInvalidBootstrapExpect(t *testing.T) {
	for want, cfg := range map[string]host.Config{
		"from 1 to":          {BootstrapExpect: -1, Join: addressesOf("a")},
		"mutually exclusive": {BootstrapExpect: 3, Bootstrap: true},
		"requires --join":    {BootstrapExpect: 3},
		"on one member only": {BootstrapExpect: 3, Join: addressesOf("a"), RestoreSnapshot: "f"},
	} {
		g := newGroup(t)
		cfg.State = g.state("a")
		if _, err := host.Open(g.network.Config("a", cfg)); err == nil ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}
