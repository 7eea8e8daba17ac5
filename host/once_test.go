package host_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hostclient"
	"github.com/kvorum/kvorum/host/hostpb"
)

// dial connects a client to the members of the test.
func (g *group) dial(names ...string) *hostclient.Client {
	g.t.Helper()
	return g.dialWith(nil, names...)
}

func (g *group) dialWith(opts []grpc.DialOption, names ...string) *hostclient.Client {
	g.t.Helper()
	dialer := g.network.Dial("client")
	c, err := hostclient.Dial("multi:///"+strings.Join(names, ":1,")+":1",
		append(opts, grpc.WithContextDialer(func(ctx context.Context, a string) (net.Conn, error) {
			return dialer(ctx, a)
		}))...)
	if err != nil {
		g.t.Fatal(err)
	}
	g.t.Cleanup(func() { _ = c.Close() })
	return c
}

// plain returns a client for one member that bypasses package hostclient.
func (g *group) plain(name string) hostpb.HostClient {
	g.t.Helper()
	return hostpb.NewHostClient(g.grpcConn("passthrough:///" + name + ":1"))
}

// numbered returns a context that carries a session number.
func numbered(ctx context.Context, session, call, answered uint64) context.Context {
	return metadata.AppendToOutgoingContext(ctx, hostpb.SessionKey,
		fmt.Sprintf("%d/%d/%d", session, call, answered))
}

// TestRetryOnAnotherMemberIsAppliedOnce also restarts a member between attempts.
func TestRetryOnAnotherMemberIsAppliedOnce(t *testing.T) {
	t.Parallel()
	g := newGroup(t)
	g.three()
	ctx := within(t)
	opened, err := g.plain("a").OpenSession(ctx, &hostpb.OpenSessionRequest{})
	if err != nil {
		t.Fatal(err)
	}
	propose := func(at string, call, answered uint64, command string) string {
		resp, err := g.plain(at).Propose(numbered(ctx, opened.Session, call, answered),
			&hostpb.ProposeRequest{Command: []byte(command)})
		if err != nil {
			return status.Code(err).String() + ": " + status.Convert(err).Message()
		}
		return string(resp.Result)
	}
	check := func(what, got, want string) {
		t.Helper()
		if !strings.HasPrefix(got, want) {
			t.Errorf("%s: %q, want %q", what, got, want)
		}
	}
	check("a call", propose("a", 0, 0, "5"), "5")
	check("the next", propose("a", 1, 0, "7"), "12")
	check("a rejected call", propose("b", 2, 0, "x"), `FailedPrecondition: "x" is not a number`)
	check("the first again, at another member", propose("b", 0, 0, "5"), "5")
	if err := g.members["c"].Close(); err != nil {
		t.Fatal(err)
	}
	c := g.start("c", host.Config{})
	if err := c.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	check("on a restarted member", propose("c", 1, 0, "7"), "12")
	check("the rejected call again", propose("c", 2, 0, "x"), `FailedPrecondition: "x" is not a number`)
	check("a call that acknowledges the earlier ones", propose("c", 3, 3, "0"), "12")
	check("the first call after it was acknowledged", propose("a", 0, 0, "5"), "AlreadyExists")
	check("an unknown session", func() string {
		_, err := g.plain("a").Propose(numbered(ctx, 99, 0, 0),
			&hostpb.ProposeRequest{Command: []byte("5")})
		return status.Code(err).String() + ": " + status.Convert(err).Message()
	}(), "Aborted: "+hostpb.ExpiredText)
	for name := range g.members {
		if n := g.read(name); n != 12 {
			t.Errorf("%s has %d, want 12", name, n)
		}
	}
}

func TestMalformedNumbers(t *testing.T) {
	g := newGroup(t)
	g.start("a", host.Config{Bootstrap: true})
	for _, text := range []string{"", "1", "1/2", "1/2/3", "a/b/c", "1/2/1/4", "1/-2/1"} {
		ctx := metadata.AppendToOutgoingContext(within(t), hostpb.SessionKey, text)
		_, err := g.plain("a").Propose(ctx, &hostpb.ProposeRequest{Command: []byte("5")})
		if status.Code(err) != codes.InvalidArgument {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// TestClientFollowsTheLeader crashes the leader while clients that dialed only one member are
// writing.
func TestClientFollowsTheLeader(t *testing.T) {
	t.Parallel()
	g := newGroup(t)
	g.three()
	const clients, each = 4, 50
	var running sync.WaitGroup
	half := make(chan struct{}, clients)
	for range clients {
		running.Go(func() {
			c := g.dial("b")
			for i := range each {
				if i == each/2 {
					half <- struct{}{}
				}
				if _, err := c.Propose(within(t), []byte("1")); err != nil {
					t.Errorf("command %d: %v", i, err)
				}
			}
		})
	}
	for range clients {
		<-half
	}
	g.network.Crash("a") // probably the leader
	running.Wait()
	if n := g.read("b"); n != clients*each {
		t.Errorf("%d commands were applied, want %d", n, clients*each)
	}
	answer, err := g.dial("c").Query(within(t), nil)
	if err != nil || string(answer) != strconv.Itoa(clients*each) {
		t.Errorf("query: %q, %v", answer, err)
	}
}

// TestClientWithoutAGroup checks that a call that had no effect does not return ErrUnknown.
func TestClientWithoutAGroup(t *testing.T) {
	g := newGroup(t)
	g.start("a", host.Config{})
	ctx, cancel := context.WithTimeout(t.Context(), 200*1e6)
	defer cancel()
	if _, err := g.dial("a").Propose(ctx, []byte("1")); err == nil ||
		errors.Is(err, hostclient.ErrUnknown) {
		t.Errorf("without a group: %v", err)
	}
}

// TestReadsAreNeverUnknown checks that a query that times out returns a hint and not ErrUnknown.
func TestReadsAreNeverUnknown(t *testing.T) {
	c := newGroup(t).dial("a")
	ctx, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	_, err := c.Query(ctx, nil)
	if errors.Is(err, hostclient.ErrUnknown) || status.Code(err) != codes.DeadlineExceeded ||
		!strings.Contains(err.Error(), "check that a majority of the members are running") {
		t.Errorf("query: %v", err)
	}
	_, err = c.Propose(ctx, nil)
	if errors.Is(err, hostclient.ErrUnknown) || strings.Contains(err.Error(), "unknown") {
		t.Errorf("a command that was not sent: %v", err)
	}
}

// slow is a counter that signals the start of the command "5" and blocks until it is released.
type slow struct {
	counter
	began, goOn chan struct{}
}

func (s *slow) Apply(command []byte) ([]byte, error) {
	if string(command) == "5" {
		s.began <- struct{}{}
		<-s.goOn
	}
	return s.counter.Apply(command)
}

// TestCanceledCallIsUnknown cancels a call while its command is being applied.
func TestCanceledCallIsUnknown(t *testing.T) {
	g := newGroup(t)
	s := &slow{began: make(chan struct{}), goOn: make(chan struct{})}
	g.state = func(string) host.State { return host.InMemory(s) }
	g.start("a", host.Config{Bootstrap: true})
	c := g.dial("a")
	ctx, cancel := context.WithCancel(within(t))
	go func() {
		<-s.began
		cancel()
	}()
	if _, err := c.Propose(ctx, []byte("5")); !errors.Is(err, hostclient.ErrUnknown) {
		t.Errorf("canceled command: %v", err)
	}
	close(s.goOn)
	if total, err := c.Propose(within(t), []byte("1")); err != nil || string(total) != "6" {
		t.Errorf("the next: %q, %v", total, err)
	}
}
