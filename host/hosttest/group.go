package hosttest

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hostclient"
	"github.com/kvorum/kvorum/host/internal/offline"
	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// groupTimeout bounds each wait of a Group.
	groupTimeout = time.Minute
	// attemptTimeout bounds a request to a member that may have lost its leadership.
	attemptTimeout = 2 * time.Second
	// pollInterval is the time between two searches for the leader.
	pollInterval = 10 * time.Millisecond
	// clientName is the origin of the clients' connections on the Network.
	clientName = "client"
)

// groupMembers are the names of the members of a Group.
var groupMembers = []string{"a", "b", "c"}

// Group is an application that runs on the three members a, b and c, with its own handlers. Its
// methods fail the test on an error, so they must be called from the test's goroutine.
type Group struct {
	// Network connects the members, and the clients under the name "client".
	*Network
	// NewConfig is the argument of Start. To test a rolling upgrade, replace it and restart each
	// member.
	NewConfig func() host.Config

	t       testing.TB
	dir     string // for the databases of an Engine; empty until it is needed
	members map[string]*host.Member
	// clientAddress returns the address at which a member serves the application.
	clientAddress func(name string) string
}

// Start starts a group, waits until its members are ready, and closes them when the test ends.
// newConfig is called for each start of a member, and must return a new State each time. Start sets
// the names, addresses, disks and bootstrap options. By default, members log to the test's output.
// Start can be called inside synctest.Test.
func Start(t testing.TB, newConfig func() host.Config) *Group {
	t.Helper()
	g := &Group{
		Network: NewNetwork(), NewConfig: newConfig, t: t, members: make(map[string]*host.Member),
	}
	for _, name := range groupMembers {
		g.open(name)
	}
	ctx, cancel := context.WithTimeout(t.Context(), groupTimeout)
	defer cancel()
	for name, m := range g.members {
		if err := m.WaitReady(ctx); err != nil {
			t.Fatalf("hosttest: start member %s: %v", name, err)
		}
	}
	return g
}

func groupAddresses(address func(name string) string) (all []string) {
	for _, name := range groupMembers {
		all = append(all, address(name))
	}
	return all
}

func (g *Group) open(name string) {
	g.t.Helper()
	cfg := g.Config(name, g.NewConfig())
	cfg.Bootstrap, cfg.BootstrapExpect, cfg.Join = false, len(groupMembers), groupAddresses(Address)
	g.clientAddress = Address
	if cfg.ClientListen != "" {
		g.clientAddress = ClientAddress
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.NewTextHandler(g.t.Output(), nil)).With("member", name)
	}
	if _, isEngine := offline.Application(cfg.State).(host.Engine); isEngine {
		if g.dir == "" {
			g.dir = g.t.TempDir()
		}
		cfg.FS, cfg.DataDir = nil, g.dir
	}
	m, err := host.Open(cfg)
	if err != nil {
		g.t.Fatalf("hosttest: open member %s: %v", name, err)
	}
	g.members[name] = m
	g.t.Cleanup(func() {
		// Without this, a test would pass although its state machine is not deterministic.
		if err := m.Close(); errors.Is(err, host.ErrDiverged) {
			g.t.Errorf("hosttest: member %s: %v", name, err)
		}
	})
}

// Member returns the member with the given name, as of its latest start.
func (g *Group) Member(name string) *host.Member {
	g.t.Helper()
	if g.members[name] == nil {
		g.t.Fatalf("hosttest: there is no member %q: use one of %q", name, groupMembers)
	}
	return g.members[name]
}

// Leader waits until a quorum confirms a leader, and returns its name.
func (g *Group) Leader() (name string) {
	g.t.Helper()
	g.atLeader(func(ctx context.Context, m *host.Member) error {
		name = m.Name()
		return m.Read(ctx, func() {})
	})
	return name
}

// atLeader calls f with the leader until f succeeds.
func (g *Group) atLeader(f func(context.Context, *host.Member) error) {
	g.t.Helper()
	ctx, cancel := context.WithTimeout(g.t.Context(), groupTimeout)
	defer cancel()
	err := host.ErrNoLeader
	for {
		for _, name := range groupMembers {
			m := g.members[name]
			if !m.IsLeader() {
				continue
			}
			attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
			err = f(attempt, m)
			cancel()
			if err == nil && m.IsLeader() {
				return
			}
		}
		if !wait.For(ctx, pollInterval) {
			g.t.Fatalf("hosttest: %v: check that two members are running and connected", err)
		}
	}
}

// Advance moves the group's time forward by d. It stops at each timer on the way, and returns when
// all of them have been applied. It requires a quorum; without one, use Network.Advance.
func (g *Group) Advance(d time.Duration) {
	g.t.Helper()
	for {
		var next time.Duration
		var pending bool
		g.atLeader(func(ctx context.Context, m *host.Member) (err error) {
			next, pending, err = offline.FireTimers(ctx, m)
			return err
		})
		if d <= 0 {
			return
		}
		step := d
		if pending {
			step = min(max(next, 0), d)
		}
		g.Network.Advance(step)
		d -= step
	}
}

// Isolate partitions a member from the other members until Heal. Clients still reach it.
func (g *Group) Isolate(name string) {
	for _, other := range groupMembers {
		g.Cut(name, other)
	}
}

// Crash stops a member as in a power loss. An Engine keeps its unsynced writes.
func (g *Group) Crash(name string) {
	g.t.Helper()
	m := g.Member(name)
	g.Network.Crash(name)
	_ = m.Close() // reported when the test ends
}

// Wipe stops a member and deletes its data.
func (g *Group) Wipe(name string) {
	g.t.Helper()
	g.Crash(name)
	g.Network.Wipe(name)
	if g.dir == "" {
		return
	}
	if err := os.RemoveAll(filepath.Join(g.dir, name)); err != nil {
		g.t.Fatal(err)
	}
}

// Restart closes a member if it is running, and starts it again. It does not wait for a quorum; see
// host.Member.WaitReady.
func (g *Group) Restart(name string) {
	g.t.Helper()
	_ = g.Member(name).Close() // reported when the test ends
	g.open(name)
}

// Client returns a new client for the application's gRPC services. It is closed when the test ends.
func (g *Group) Client(opts ...grpc.DialOption) *hostclient.Client {
	g.t.Helper()
	opts = append([]grpc.DialOption{grpc.WithContextDialer(g.Dial(clientName))}, opts...)
	target := "multi:///" + strings.Join(groupAddresses(g.clientAddress), ",")
	c, err := hostclient.Dial(target, opts...)
	if err != nil {
		g.t.Fatalf("hosttest: %v", err)
	}
	g.t.Cleanup(func() { _ = c.Close() })
	return c
}

// HTTPClient returns a client for the application's HTTP handlers. The host of a URL is the name of
// a member, as in http://a/path.
func (g *Group) HTTPClient() *http.Client {
	dial, clientAddress := g.Dial(clientName), g.clientAddress
	return &http.Client{Transport: &http.Transport{
		// A kept connection to a member that has crashed would fail the next request.
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			name, _, _ := strings.Cut(address, ":")
			return dial(ctx, clientAddress(name))
		},
	}}
}
