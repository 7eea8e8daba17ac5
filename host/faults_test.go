package host_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hostclient"
	"github.com/kvorum/kvorum/replica"
)

// serveHandler returns a Config.Services that runs handle for /test.App/Call and /test.App/Stream.
func serveHandler(
	handle func(context.Context, *host.Member) error,
) func(*host.Member, grpc.ServiceRegistrar) {
	return func(m *host.Member, r grpc.ServiceRegistrar) {
		r.RegisterService(&grpc.ServiceDesc{
			ServiceName: "test.App", HandlerType: (*any)(nil),
			Methods: []grpc.MethodDesc{{MethodName: "Call", Handler: func(
				_ any, ctx context.Context, _ func(any) error, chain grpc.UnaryServerInterceptor,
			) (any, error) {
				return chain(ctx, nil, &grpc.UnaryServerInfo{FullMethod: "/test.App/Call"},
					func(ctx context.Context, _ any) (any, error) {
						return &emptypb.Empty{}, handle(ctx, m)
					})
			}}},
			Streams: []grpc.StreamDesc{{StreamName: "Stream", ServerStreams: true,
				Handler: func(_ any, s grpc.ServerStream) error {
					return errors.Join(handle(s.Context(), m), s.SendMsg(&emptypb.Empty{}))
				}}},
		}, nil)
	}
}

func callHandler(t *testing.T, c grpc.ClientConnInterface) error {
	return c.Invoke(within(t), "/test.App/Call", &emptypb.Empty{}, &emptypb.Empty{})
}

func streamHandler(t *testing.T, c grpc.ClientConnInterface) error {
	s, err := c.NewStream(within(t), &grpc.StreamDesc{ServerStreams: true}, "/test.App/Stream")
	if err != nil {
		return err
	}
	return s.RecvMsg(&emptypb.Empty{})
}

// The client's command is in flight on the leader when Apply hangs.
func TestStalledLeaderTransfersLeadership(t *testing.T) {
	eachHookedKind(t, func(t *testing.T, g *hookedGroup) {
		a, _, _ := g.startAll(host.Config{})
		client := g.dial("a", "b", "c")
		g.increment(client)
		release := g.hang("a")
		began := time.Now()
		g.increment(client)
		if took := time.Since(began); a.IsLeader() || took > 5*time.Second {
			t.Errorf("served after %v; a is the leader: %v", took, a.IsLeader())
		}
		g.wantMetric("a", "kvorum_host_apply_stalled 1")
		release()
		g.wantCount("a", 2)
		g.check(a.TransferLeadership(within(t), "a"))
		g.increment(client)
	})
}

// The stalled member still votes and stores entries, so one healthy member is enough.
func TestStalledLeaderWithOneFollower(t *testing.T) {
	eachHookedKind(t, func(t *testing.T, g *hookedGroup) {
		_, _, c := g.startAll(host.Config{})
		g.check(c.Close())
		g.hang("a")
		client := g.dial("a", "b")
		g.increment(client)
		g.increment(client)
		g.wantCount("b", 2)
	})
}

// One follower has the whole log, but has not applied it.
func TestClosingLeaderPassesOverASlowFollower(t *testing.T) {
	for _, slow := range []string{"b", "c"} {
		inBubble(t, func(t *testing.T, g *hookedGroup) {
			a, b, c := g.startAll(host.Config{})
			client := g.dial("a", "b", "c")
			g.increment(client)
			release := g.hang(slow)
			defer release()
			g.increment(client)
			advanceClock(time.Second)
			term := a.Status().Term
			g.check(a.Close())
			fast := map[string]*host.Member{"b": c, "c": b}[slow]
			g.increment(client)
			if now := fast.Status().Term; !fast.IsLeader() || now != term+1 {
				t.Errorf("%s is slow; the other member leads: %t, in term %d after %d", slow,
					fast.IsLeader(), now, term)
			}
		})
	}
}

func TestSlowCommandKeepsTheLeader(t *testing.T) {
	inBubble(t, func(t *testing.T, g *hookedGroup) {
		a, _, _ := g.startAll(host.Config{})
		term := a.Status().Term
		g.setHook(func(string, string) { advanceClock(12 * time.Second) })
		g.increment(g.dial("a"))
		if now := a.Status().Term; now != term {
			t.Errorf("the term rose from %d to %d", term, now)
		}
	})
}

// The client can still reach the leader that has lost its followers, and waits in a handler there.
func TestClientLeavesAPartitionedLeader(t *testing.T) {
	inBubble(t, func(t *testing.T, g *hookedGroup) {
		g.startAll(host.Config{Authorize: permitAll, Services: serveHandler(
			func(ctx context.Context, m *host.Member) error {
				if m.Name() != "a" {
					return nil
				}
				<-ctx.Done()
				return ctx.Err()
			})})
		client := g.dial("a")
		g.increment(client)
		g.isolate("a")
		polled := make(chan error)
		go func() { polled <- callHandler(t, client) }()
		g.increment(client)
		g.check(<-polled)
		g.wantCount("b", 2)
	})
}

func TestClientThatReachesOnlyFollowers(t *testing.T) {
	inBubble(t, func(t *testing.T, g *hookedGroup) {
		served := make(chan string, 1)
		g.startAll(host.Config{Authorize: permitAll, Services: serveHandler(
			func(_ context.Context, m *host.Member) error {
				served <- m.Name()
				return nil
			})})
		g.network.Cut("client", "a")
		client := g.dial("a", "b", "c")
		g.increment(client)
		if answer, err := client.Query(within(t), nil); string(answer) != "1" {
			t.Errorf("query: %q, %v", answer, err)
		}
		g.check(streamHandler(t, client))
		<-served

		g.network.Heal()
		advanceClock(10 * time.Second)
		for range 3 {
			g.check(callHandler(t, client))
			if name := <-served; name != "a" {
				t.Errorf("served by %s although the leader is reachable again", name)
			}
		}

		g.network.Cut("client", "a")
		g.increment(client)
		g.wantCount("a", 2)
	})
}

// Only c can serve: b is partitioned, d has no group, and e runs another state machine.
func TestFallbackSkipsUnsuitableMembers(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, g *hookedGroup) {
		g.startAll(host.Config{})
		g.start("d", host.Config{})
		g.state = func(string) host.State { return host.InMemory(&register{}) }
		g.check(g.start("e", host.Config{
			Join: []string{"a:1"}, Learner: true, SkipDivergenceCheck: true,
			TickInterval: replica.DefaultTickInterval,
		}).WaitReady(within(t)))
		g.isolate("b")
		g.network.Cut("client", "a")
		client := g.dial("b", "c", "d", "e")
		for _, want := range []string{"1", "2", "3", "4", "5"} {
			wantSum(t, client, "1", want)
		}
	})
}

func TestClientWithoutAQuorumTimesOut(t *testing.T) {
	inBubble(t, func(t *testing.T, g *hookedGroup) {
		a, b, _ := g.startAll(host.Config{})
		g.check(errors.Join(b.Close(), a.Close()))
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		_, err := g.dial("c").Propose(ctx, []byte("1"))
		if status.Code(err) != codes.DeadlineExceeded || errors.Is(err, hostclient.ErrUnknown) ||
			!strings.Contains(err.Error(), "majority") {
			t.Errorf("got %v", err)
		}
	})
}

func TestPanicFailsOnlyItsQuery(t *testing.T) {
	eachHookedKind(t, func(t *testing.T, g *hookedGroup) {
		fail := func() { panic("faulty query") }
		a := g.start("a", host.Config{Bootstrap: true, Authorize: permitAll, Services: serveHandler(
			func(_ context.Context, m *host.Member) error {
				m.ReadStale(fail)
				return nil
			})})
		g.setHook(func(_, input string) {
			if input == "fail" {
				fail()
			}
		})
		client := g.dial("a")
		_, queried := client.Query(within(t), []byte("fail"))
		for call, err := range map[string]error{
			"Query": queried, "Read": a.Read(within(t), fail),
			"unary": callHandler(t, client), "stream": streamHandler(t, client),
		} {
			if status.Code(err) != codes.Internal || errors.Is(err, hostclient.ErrUnknown) ||
				!strings.Contains(err.Error(), "faulty query") {
				t.Errorf("%s returned %v", call, err)
			}
		}
		g.increment(client) // no lock was left behind
		g.wantMetric("a", "kvorum_host_panics_total 4")
	})
}

func TestPanicAfterACommandIsUnknown(t *testing.T) {
	inBubble(t, func(t *testing.T, g *hookedGroup) {
		g.start("a", host.Config{Bootstrap: true, Services: serveHandler(
			func(ctx context.Context, m *host.Member) error {
				_, err := m.Propose(ctx, []byte("1"))
				panic(errors.Join(err, errors.New("faulty handler")))
			})})
		if err := callHandler(t, g.dial("a")); !errors.Is(err, hostclient.ErrUnknown) {
			t.Errorf("got %v", err)
		}
		g.wantCount("a", 1)
	})
}
