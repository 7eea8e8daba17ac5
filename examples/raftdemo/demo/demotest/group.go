package demotest

import (
	"context"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/kvorum/kvorum/examples/raftdemo/demo"
	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hosttest"
)

// electionTicks keeps the leader in place through a stall of 5 s. Clients send each request to all
// members, so a leader change can drop a request or execute it twice.
const electionTicks = 500

// Group is a test cluster.
type Group struct {
	t       *testing.T
	network *hosttest.Network
	Servers []*demo.Server
	ends    []func() error
}

// New returns an empty group and changes to a temporary directory for its output files.
func New(t *testing.T) *Group {
	t.Chdir(t.TempDir())
	return &Group{t: t, network: hosttest.NewNetwork()}
}

// Start adds a member and waits until it is ready.
func (g *Group) Start(name string, state host.State, serve func(*demo.Server, net.Conn)) {
	g.t.Helper()
	s, end, err := demo.Start(g.t.Context(), demo.Options{
		ID: name, Port: "127.0.0.1:0", HJoin: "127.0.0.1:0", Raft: name + ":1",
		Configure: func(c host.Config) host.Config {
			c.Logger = slog.New(slog.DiscardHandler)
			c.ElectionTicks = electionTicks
			if c.Bootstrap = len(g.Servers) == 0; !c.Bootstrap {
				c.Join = []string{hosttest.Address(g.Servers[0].Member.Name())}
			}
			return g.network.Config(name, c)
		},
	}, state, serve)
	if err != nil {
		g.t.Fatal(err)
	}
	g.Servers, g.ends = append(g.Servers, s), append(g.ends, end)
	g.t.Cleanup(func() { _ = end() })
	ctx, cancel := context.WithTimeout(g.t.Context(), time.Minute)
	defer cancel()
	if err := s.Member.WaitReady(ctx); err != nil {
		g.t.Fatal(err)
	}
}

// Dial connects a client to a member.
func (g *Group) Dial(i int, flag string) net.Conn {
	g.t.Helper()
	conn, err := net.Dial("tcp", g.Servers[i].Addr(flag))
	if err != nil {
		g.t.Fatal(err)
	}
	g.t.Cleanup(func() { _ = conn.Close() })
	if err := conn.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		g.t.Fatal(err)
	}
	return conn
}
