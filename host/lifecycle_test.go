package host_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hosttest"
	"github.com/kvorum/kvorum/replica"
)

// hookedCounter is a counter that calls hook before each command and query.
type hookedCounter struct {
	counter
	hook func(input string)
}

func (c *hookedCounter) Apply(command []byte) ([]byte, error) {
	c.hook(string(command))
	return c.counter.Apply(command)
}

func (c *hookedCounter) Query(query []byte) ([]byte, error) {
	c.hook(string(query))
	return c.counter.Query(query)
}

func hookedInMemory(hook func(string)) host.State {
	return host.InMemory(&hookedCounter{hook: hook})
}

func hookedOnDisk(hook func(string)) host.State {
	load := func(r *host.Reader) *hookedCounter {
		c := &hookedCounter{hook: hook}
		c.N, _ = strconv.Atoi(string(r.Get([]byte("n"))))
		return c
	}
	d := host.OnDisk(func(b *host.Batch, command []byte) ([]byte, error) {
		result, err := load(&b.Reader).Apply(command)
		b.Set([]byte("n"), result)
		return result, err
	})
	d.Query = func(r *host.Reader, query []byte) ([]byte, error) { return load(r).Query(query) }
	return d
}

// hookedGroup is a group of hooked counters in a synctest bubble.
type hookedGroup struct {
	*group
	hook atomic.Pointer[func(member, input string)]
}

// inBubble runs test for a group of in-memory counters.
func inBubble(t *testing.T, test func(*testing.T, *hookedGroup)) {
	runHooked(t, hookedInMemory, test)
}

// eachHookedKind runs test for a group of each kind of state.
func eachHookedKind(t *testing.T, test func(*testing.T, *hookedGroup)) {
	t.Run("in memory", func(t *testing.T) { runHooked(t, hookedInMemory, test) })
	t.Run("on disk", func(t *testing.T) { runHooked(t, hookedOnDisk, test) })
}

func runHooked(t *testing.T, kind func(func(string)) host.State,
	test func(*testing.T, *hookedGroup)) {
	synctest.Test(t, func(t *testing.T) {
		g := &hookedGroup{group: newGroup(t)}
		g.setHook(func(string, string) {})
		g.state = func(name string) host.State {
			return kind(func(input string) { (*g.hook.Load())(name, input) })
		}
		test(t, g)
	})
}

func (g *hookedGroup) setHook(hook func(member, input string)) { g.hook.Store(&hook) }

// hang blocks the named member's state machine until release is called or the test ends.
func (g *hookedGroup) hang(name string) (release func()) {
	synctest.Wait() // see startAll
	released, release := context.WithCancel(g.t.Context())
	g.setHook(func(member, _ string) {
		if member == name {
			<-released.Done()
		}
	})
	return release
}

// startAll starts a, b and c with cfg and the default timeouts. a is the leader.
func (g *hookedGroup) startAll(cfg host.Config) (a, b, c *host.Member) {
	g.t.Helper()
	cfg.TickInterval, cfg.Bootstrap = replica.DefaultTickInterval, true
	for _, name := range []string{"a", "b", "c"} {
		g.check(g.start(name, cfg).WaitReady(within(g.t)))
		cfg.Bootstrap, cfg.Join = false, []string{"a:1"}
	}
	// Let the flushes finish. One that waited for a hung Apply would stop the bubble's clock.
	synctest.Wait()
	return g.members["a"], g.members["b"], g.members["c"]
}

func (g *group) check(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}

// increment adds 1 through a member or client.
func (g *hookedGroup) increment(through interface {
	Propose(context.Context, []byte) ([]byte, error)
}) {
	g.t.Helper()
	_, err := through.Propose(within(g.t), []byte("1"))
	g.check(err)
}

func (g *hookedGroup) wantCount(name string, want int) {
	g.t.Helper()
	if got := g.read(name); got != want {
		g.t.Errorf("the counter on %s is %d, want %d", name, got, want)
	}
}

func (g *hookedGroup) isolate(name string) {
	for other := range g.members {
		g.network.Cut(name, other)
	}
}

// wantMetric checks that the named member's /metrics has the given line.
func (g *group) wantMetric(name, line string) {
	g.t.Helper()
	client := http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return g.network.Dial("scraper")(ctx, hosttest.Address(name))
		},
	}}
	resp, err := client.Get("http://localhost/metrics")
	g.check(err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	g.check(err)
	if !strings.Contains(string(text), "\n"+line+"\n") {
		g.t.Errorf("the metrics of %s do not include %q", name, line)
	}
}

func isClosedNow(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// A member that restarts in the term in which it stopped already has an entry of that term.
func TestWaitReadyAfterRestart(t *testing.T) {
	eachHookedKind(t, func(t *testing.T, g *hookedGroup) {
		a, b, _ := g.startAll(host.Config{})
		g.check(b.Close())
		for range 10 {
			g.increment(a)
		}
		acknowledged := a.Applied()
		release := g.hang("b")
		time.AfterFunc(15*time.Second, release)
		b = g.start("b", host.Config{TickInterval: replica.DefaultTickInterval})
		g.check(b.WaitReady(within(t)))
		if at := b.Applied(); at < acknowledged {
			t.Errorf("ready at index %d, but %d was acknowledged before", at, acknowledged)
		}
	})
}

func TestStoppedMember(t *testing.T) {
	inBubble(t, func(t *testing.T, g *hookedGroup) {
		a := g.start("a", host.Config{Bootstrap: true})
		g.check(a.WaitReady(within(t)))
		synctest.Wait()
		changed := a.LeaderChanged()
		g.check(a.Close())
		if !isClosedNow(changed) {
			t.Error("LeaderChanged did not report the stop")
		}
		if _, known := a.Leader(); known || a.IsLeader() || a.Status().Role == replica.Leader {
			t.Errorf("a stopped member leads: %+v", a.Status())
		}
		ctx := within(t)
		_, proposed := a.Propose(ctx, []byte("1"))
		for call, err := range map[string]error{
			"Propose": proposed, "WaitReady": a.WaitReady(ctx), "Read": a.Read(ctx, func() {}),
			"Add": a.Add(ctx, "b", "b:1"), "Promote": a.Promote(ctx, "a"),
			"TransferLeadership": a.TransferLeadership(ctx, "a"),
		} {
			if !errors.Is(err, replica.ErrStopped) {
				t.Errorf("%s returned %v", call, err)
			}
		}
	})
}

func TestCloseEndsWaitsWithoutAGroup(t *testing.T) {
	inBubble(t, func(t *testing.T, g *hookedGroup) {
		a := g.start("a", host.Config{})
		changed := a.LeaderChanged()
		time.AfterFunc(time.Second, func() { _ = a.Close() })
		if err := a.WaitReady(within(t)); !errors.Is(err, replica.ErrStopped) {
			t.Errorf("WaitReady returned %v", err)
		}
		<-changed
	})
}

func TestRequestsOutlastALongOutage(t *testing.T) {
	inBubble(t, func(t *testing.T, g *hookedGroup) {
		a, _, _ := g.startAll(host.Config{})
		g.isolate("a")
		time.AfterFunc(15*time.Second, g.network.Heal)
		var reads sync.WaitGroup
		reads.Go(func() {
			if err := a.Read(within(t), func() {}); err != nil {
				t.Error(err)
			}
		})
		defer reads.Wait()
		g.increment(a)
		g.wantCount("b", 1)
	})
}

func TestProposeRejectsWithoutSending(t *testing.T) {
	inBubble(t, func(t *testing.T, g *hookedGroup) {
		const limit = 100
		a := g.start("a", host.Config{Bootstrap: true, Limits: replica.Limits{CommandBytes: limit}})
		largest := []byte(strings.Repeat("0", limit-1) + "1")
		_, err := g.dial("a").Propose(within(t), largest)
		g.check(err)
		if _, err := a.Propose(within(t), append(largest, '0')); !errors.Is(err, host.ErrTooLarge) {
			t.Errorf("a command over the limit: %v", err)
		}
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := a.Propose(canceled, largest); !errors.Is(err, replica.ErrNotSent) {
			t.Errorf("a canceled context: %v", err)
		}
		g.wantCount("a", 1)
	})
}

func TestFailedOpenClosesTheListener(t *testing.T) {
	inBubble(t, func(t *testing.T, g *hookedGroup) {
		cfg := g.network.Config("a", host.Config{})
		if _, err := host.Open(cfg); err == nil {
			t.Fatal("opened a member without a state")
		}
		if _, err := cfg.Listener.Accept(); err == nil {
			t.Error("the listener is open")
		}
	})
}

func TestCustomMetrics(t *testing.T) {
	inBubble(t, func(t *testing.T, g *hookedGroup) {
		g.startAll(host.Config{Services: func(m *host.Member, _ grpc.ServiceRegistrar) {
			m.Metrics().MustRegister(prometheus.NewGaugeFunc(
				prometheus.GaugeOpts{Name: "app_name"},
				func() float64 { return float64(m.Name()[0]) }))
		}})
		g.wantMetric("a", "app_name 97")
		g.wantMetric("b", "app_name 98")
		g.wantMetric("a", "kvorum_host_is_leader 1")
		g.wantMetric("b", "kvorum_host_feature_level 4")
	})
}

// advanceClock lets d pass on the fake clock. Call it only inside a synctest bubble.
func advanceClock(d time.Duration) { time.Sleep(d) }
