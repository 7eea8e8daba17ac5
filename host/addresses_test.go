package host_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hosttest"
)

// withFakeClock runs a test on a new group with a fake clock.
func withFakeClock(t *testing.T, f func(*testing.T, *group)) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // lets the timers of closed members expire
		f(t, newGroup(t))
	})
}

// startAt starts a member at the address of place.
func (g *group) startAt(name, place string, cfg host.Config) *host.Member {
	g.t.Helper()
	cfg.State, cfg.Logger, cfg.TickInterval = g.state(name), g.logger(name), 100*time.Millisecond
	m, err := host.Open(g.network.ConfigAt(name, place, cfg))
	if err != nil {
		g.t.Fatal(err)
	}
	g.t.Cleanup(func() { _ = m.Close() })
	g.members[name] = m
	return m
}

func (g *group) closeMembers(names ...string) {
	g.t.Helper()
	for _, name := range names {
		if err := g.members[name].Close(); err != nil {
			g.t.Fatal(err)
		}
		delete(g.members, name)
	}
}

func addressesOf(places ...string) (all []string) {
	for _, place := range places {
		all = append(all, hosttest.Address(place))
	}
	return all
}

// formAt forms a group whose members are at the addresses of their names.
func (g *group) formAt(names ...string) {
	g.t.Helper()
	var want []string
	for i, name := range names {
		cfg := host.Config{Bootstrap: true}
		if i > 0 {
			cfg = host.Config{Join: addressesOf(names[0])}
		}
		g.startAt(name, name, cfg)
		want = append(want, name+"="+name)
	}
	g.wantVoters(strings.Join(want, " "))
}

// wantVoters waits until all running members are ready and list exactly the given voters, as
// name=place. The place of a member without an address is "?".
func (g *group) wantVoters(want string) {
	g.t.Helper()
	ctx := within(g.t)
	for name, m := range g.members {
		if err := m.WaitReady(ctx); err != nil {
			g.t.Fatalf("%s is not ready: %v", name, err)
		}
		for ; ; time.Sleep(100 * time.Millisecond) {
			var got []string
			for _, p := range m.Members() {
				place := strings.TrimSuffix(p.Address, ":1")
				if strings.HasSuffix(place, ".invalid:0") {
					place = "?"
				}
				if p.Learner {
					place += "(learner)"
				}
				got = append(got, p.Name+"="+place)
			}
			if slices.Sort(got); strings.Join(got, " ") == want {
				break
			}
			if ctx.Err() != nil {
				g.t.Fatalf("%s lists %s, want %s", name, got, want)
			}
		}
	}
}

func (g *group) addAt(name string, want int) {
	g.t.Helper()
	got, err := g.members[name].Propose(within(g.t), []byte("1"))
	if err != nil || string(got) != strconv.Itoa(want) {
		g.t.Fatalf("a write at %s returned %q, %v; want %d", name, got, err, want)
	}
}

func TestSoleMemberMoves(t *testing.T) {
	withFakeClock(t, func(t *testing.T, g *group) {
		g.formAt("a")
		g.closeMembers("a")
		g.startAt("a", "x", host.Config{})
		g.wantVoters("a=x")
		g.startAt("b", "a", host.Config{Join: addressesOf("x")})
		g.wantVoters("a=x b=a")
	})
}

func TestAddressesChange(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		members, want string
		join          map[string][]string
	}{
		"all move": {"a b c", "a=x b=y c=z", map[string][]string{
			"a": {"x", "y", "z"}, "b": {"x", "y", "z"}, "c": {"x", "y", "z"}}},
		"all move and one has Join": {"a b c", "a=x b=y c=z", map[string][]string{"c": {"x", "y"}}},
		"two swap":                  {"a b c", "a=b b=a c=c", nil},
		"both members swap":         {"a b", "a=b b=a", nil},
		"all rotate":                {"a b c", "a=b b=c c=a", nil},
		"only one stays":            {"a b c d e", "a=w b=x c=y d=z e=e", nil},
	} {
		t.Run(name, func(t *testing.T) {
			withFakeClock(t, func(t *testing.T, g *group) {
				names := strings.Fields(c.members)
				g.formAt(names...)
				if len(names) > 2 { // the last member falls behind, so it cannot be elected
					g.closeMembers(names[len(names)-1])
				}
				g.addAt("a", 1)
				g.closeMembers(slices.Sorted(maps.Keys(g.members))...)
				for _, move := range strings.Fields(c.want) {
					name, place, _ := strings.Cut(move, "=")
					g.startAt(name, place, host.Config{Join: addressesOf(c.join[name]...)})
				}
				g.wantVoters(c.want)
				g.addAt("b", 2)
			})
		})
	}
}

// TestAddressOfAStoppedMemberIsTaken: first a member that has moved, and then a new member, gets
// the address of a member that is down.
func TestAddressOfAStoppedMemberIsTaken(t *testing.T) {
	withFakeClock(t, func(t *testing.T, g *group) {
		g.formAt("a", "b", "c")
		g.closeMembers("b", "c")
		g.startAt("b", "c", host.Config{})
		g.wantVoters("a=a b=c c=?")
		g.startAt("c", "b", host.Config{})
		g.wantVoters("a=a b=c c=b")
		g.closeMembers("c")
		g.startAt("d", "b", host.Config{Join: addressesOf("a")})
		g.wantVoters("a=a b=c c=? d=b")
		g.startAt("c", "x", host.Config{})
		g.wantVoters("a=a b=c c=x d=b")
	})
}

// TestAddressIsTakenByAnotherGroup: both groups keep running, and members and clients that still
// have the address stay with their own group.
func TestAddressIsTakenByAnotherGroup(t *testing.T) {
	withFakeClock(t, func(t *testing.T, g *group) {
		g.formAt("a", "b", "c")
		old := g.dial("a", "b", "c")
		wantSum(t, old, "1", "1")
		g.closeMembers("a")
		other := &group{t: t, network: g.network, state: g.state,
			members: map[string]*host.Member{}}
		stranger := other.startAt("stranger", "a", host.Config{Bootstrap: true})
		time.Sleep(5 * time.Second)
		wantSum(t, old, "1", "2")
		for i := range 4 { // a new client discovers the stale address in the member list
			wantSum(t, g.dial("b"), "1", strconv.Itoa(3+i))
		}
		g.network.Wipe("a")
		g.startAt("a", "x", host.Config{Join: addressesOf("a", "b", "c")})
		g.wantVoters("a=x b=b c=c")
		if n := other.read("stranger"); n != 0 || len(stranger.Members()) != 1 {
			t.Errorf("the other group has the sum %d and the members %v", n, stranger.Members())
		}
	})
}

// TestClientFindsMovedMembers: in the end, no member has an address that the client has used.
func TestClientFindsMovedMembers(t *testing.T) {
	withFakeClock(t, func(t *testing.T, g *group) {
		g.formAt("a", "b", "c")
		c := g.dial("c")
		wantSum(t, c, "1", "1")
		g.closeMembers("a", "b")
		g.startAt("a", "x", host.Config{})
		g.startAt("b", "y", host.Config{})
		g.wantVoters("a=x b=y c=c")
		wantSum(t, c, "1", "2")
		g.closeMembers("a")
		g.startAt("a", "z", host.Config{})
		g.wantVoters("a=z b=y c=c")
		time.Sleep(8 * time.Second) // the client is idle
		g.closeMembers("b", "c")
		g.startAt("b", "v", host.Config{})
		wantSum(t, c, "1", "3")
	})
}

// TestUnreachableAddressIsNotRecorded: the member is misconfigured, but still listens at its old
// address.
func TestUnreachableAddressIsNotRecorded(t *testing.T) {
	withFakeClock(t, func(t *testing.T, g *group) {
		g.formAt("a", "b")
		g.closeMembers("b")
		cfg := g.network.Config("b", host.Config{State: g.state("b"), Logger: g.logger("b")})
		cfg.Address = "typo:1"
		b, err := host.Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		g.members["b"] = b
		time.Sleep(5 * time.Second)
		g.wantVoters("a=a b=b")
	})
}

// TestRecoveryChecksFindMovedMembers: the protection against a split group uses Config.Join.
func TestRecoveryChecksFindMovedMembers(t *testing.T) {
	withFakeClock(t, func(t *testing.T, g *group) {
		g.formAt("a", "b", "c")
		g.closeMembers("a", "b", "c")
		join := addressesOf("x", "y", "z")
		g.startAt("b", "y", host.Config{Join: join})
		force := host.Config{Join: join, ForceNewCluster: true, State: g.state("a"),
			Logger: g.logger("a")}
		if m, err := host.Open(g.network.ConfigAt("a", "x", force)); !errors.Is(err,
			host.ErrHasQuorum) {
			defer m.Close()
			t.Fatalf("forcing a new group beside a running member: %v", err)
		}
		g.closeMembers("b")
		g.startAt("a", "x", force)
		c := g.startAt("c", "z", host.Config{Join: join})
		if err := c.WaitReady(within(t)); err == nil || !errors.Is(c.Close(), host.ErrLeftBehind) {
			t.Errorf("a member of the old group: %v, %v", err, c.Err())
		}
	})
}

// TestPodsAreRescheduled restarts random members at random addresses, with crashes and snapshots.
// All have the same configuration, in which one DNS name lists the members.
func TestPodsAreRescheduled(t *testing.T) {
	t.Parallel()
	for seed := range uint64(2) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			withFakeClock(t, func(t *testing.T, g *group) { reschedulePods(g, seed) })
		})
	}
}

func reschedulePods(g *group, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 0))
	if seed%2 == 1 {
		g.state = onDisk
	}
	var dns testDNS
	cfg := host.Config{BootstrapExpect: 3, Join: []string{"service:1"}, LookupHost: dns.lookup}
	cfg.Limits.LogKeepBytes, cfg.Limits.LogFlushBytes = 1, 1
	names, places := []string{"a", "b", "c"}, map[string]string{}
	for round := range 5 {
		random.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
		moving := names
		if round > 0 {
			moving = names[:1+random.IntN(3)]
			for _, name := range moving {
				g.network.Crash(places[name])
				g.network.Crash(name)
				g.closeMembers(name)
				delete(places, name)
			}
			if random.IntN(2) == 0 {
				g.network.Wipe(moving[0])
			}
		}
		for _, name := range moving {
			for places[name] == "" {
				place := fmt.Sprint("pod", random.IntN(5))
				if !slices.Contains(slices.Collect(maps.Values(places)), place) {
					places[name] = place
				}
			}
			dns.set(slices.Collect(maps.Values(places))...)
			g.startAt(name, places[name], cfg)
			time.Sleep(time.Duration(random.IntN(1500)) * time.Millisecond)
		}
		g.wantVoters(fmt.Sprintf("a=%s b=%s c=%s", places["a"], places["b"], places["c"]))
		for i, name := range names {
			g.addAt(name, 3*round+i+1)
		}
	}
}

// testDNS has the records of the name "service".
type testDNS struct{ records atomic.Pointer[[]string] }

func (d *testDNS) set(records ...string) { d.records.Store(&records) }

func (d *testDNS) lookup(_ context.Context, name string) ([]string, error) {
	if name != "service" {
		return []string{name}, nil
	}
	return *d.records.Load(), nil
}
