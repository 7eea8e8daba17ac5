package host_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hostclient"
	"github.com/kvorum/kvorum/host/hostpb"
)

// handler serves the RPC Host/Propose in the place of the built-in handler.
type handler func(ctx context.Context, m *host.Member, request string) ([]byte, error)

func (h handler) config() host.Config {
	var member *host.Member
	return host.Config{
		Bootstrap: true,
		Services:  func(m *host.Member, _ grpc.ServiceRegistrar) { member = m },
		ServerOptions: []grpc.ServerOption{grpc.ChainUnaryInterceptor(func(
			ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler,
		) (any, error) {
			r, ok := req.(*hostpb.ProposeRequest)
			if !ok {
				return next(ctx, req)
			}
			result, err := h(ctx, member, string(r.Command))
			return &hostpb.ProposeResponse{Result: result}, err
		})},
	}
}

// proposeEach proposes the words of the request. A word NAME=COMMAND has a name, a word -COMMAND
// is not sent, "stale" reads the state, and "fail" interrupts the handler.
func proposeEach(ctx context.Context, m *host.Member, request string) (result []byte, err error) {
	for _, word := range strings.Fields(request) {
		ctx := ctx
		if name, command, named := strings.Cut(word, "="); named {
			ctx, word = host.WithCommandName(ctx, name), command
		}
		switch {
		case word == "fail":
			err = errors.New("interrupted")
		case word == "stale":
			m.ReadStale(func() {})
		case word[0] == '-':
			canceled, cancel := context.WithCancel(ctx)
			cancel()
			_, _ = m.Propose(canceled, []byte(word[1:]))
		default:
			result, err = m.Propose(ctx, []byte(word))
		}
		if err != nil {
			break
		}
	}
	return result, err
}

// attempts returns a function that sends attempts of one call to a member.
func (g *group) attempts(name string) func(request string) (string, error) {
	client := g.plain(name)
	opened, err := client.OpenSession(within(g.t), nil)
	if err != nil {
		g.t.Fatal(err)
	}
	return func(request string) (string, error) {
		resp, err := client.Propose(numbered(within(g.t), opened.Session, 0, 0),
			&hostpb.ProposeRequest{Command: []byte(request)})
		return string(resp.GetResult()), err
	}
}

const mismatch = "applied a different command"

// retryCase is two attempts of a call, as requests of proposeEach. The first is interrupted.
type retryCase struct {
	first, retry, want string
	total              int
}

func (c retryCase) run(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, cfg := newGroup(t), handler(proposeEach).config()
		g.start("a", cfg)
		send := g.attempts("a")
		if _, err := send(c.first + " fail"); !strings.Contains(fmt.Sprint(err), "interrupted") {
			t.Fatal(err)
		}
		got, err := send(c.retry)
		if strings.Contains(fmt.Sprint(err), mismatch) {
			got = mismatch
		}
		if got != c.want || g.read("a") != c.total {
			t.Errorf("%+v: got %q, %v and a total of %d", c, got, err, g.read("a"))
		}
	})
}

func TestRetryWithDifferentCommands(t *testing.T) {
	for _, c := range []retryCase{
		{"1", "10", mismatch, 1},   // a new timestamp, or a command that a local cache has selected
		{"a=1", "10", mismatch, 1}, // a skipped command, or the same one in a build without names
		{"a=1 10", "10 100", mismatch, 11},
		{"1 10", "1 10", "11", 11},
		{"1", "1 10", "11", 11},
		{"1 1", "1 1 1", "3", 3},
		{"1 10", "10", "11", 11},           // the conditional first command is skipped
		{"1 10", "10 1", "1", 11},          // reordered
		{"1", "10 1", mismatch, 1},         // a loop over a map
		{"1 10", "100 1000", mismatch, 11}, // the same with timestamps
		{"-1 1", "1", "1", 1},              // the handler repeats a command that was not sent
		{"-10 1", "1", "1", 1},
		{"a=1", "b=10", "11", 11}, // a new command
		{"a=1", "a=10", "1", 1},   // another encoding
		{"a=1 10", "10", "11", 11},
		{"a=1 10", "a=2 10 b=100 1000", "1111", 1111},
		{"1", "a=1 a=2 b=10", "11", 11}, // the retry reaches a program that has added names
		{"1 10", "a=1 10 100", "111", 111},
		{"1 1", "a=1 b=1 c=1", "3", 3},
		{"1", "a=10", mismatch, 1},
		{"a=1", "1", mismatch, 1}, // the retry reaches the program without them
		{"a=1 10", "1 b=10", mismatch, 11},
	} {
		c.run(t)
	}
}

// TestFreshIDIsUndecidable has two applications that make the same calls, with the same bytes and
// stacks. One needs the cached result, and the other needs its command applied.
func TestFreshIDIsUndecidable(t *testing.T) {
	id := 0
	for name, commandsFor := range map[string]func(total int) []int{
		"one order with a fresh ID": func(int) []int { id++; return []int{id} },
		"each item that is pending": func(total int) []int { return []int{1, 2}[total:] },
	} {
		synctest.Test(t, func(t *testing.T) {
			g, proposed := newGroup(t), ""
			g.start("a", handler(func(ctx context.Context, m *host.Member, _ string) ([]byte, error) {
				total, _ := m.Query(ctx, nil)
				for _, command := range commandsFor(int(total[0] - '0')) {
					proposed += fmt.Sprint(command)
					if _, err := m.Propose(ctx, fmt.Append(nil, command)); err != nil {
						return nil, err
					}
					if proposed == "1" {
						return nil, status.Error(codes.Unavailable, "crashed")
					}
				}
				return nil, nil
			}).config())
			_, err := g.dial("a").Propose(within(t), nil)
			if !errors.Is(err, hostclient.ErrUnknown) || proposed != "12" || g.read("a") != 1 {
				t.Errorf("%s: %v after proposing %s, with a total of %d", name, err, proposed,
					g.read("a"))
			}
		})
	}
}

func TestConcurrentCommandsOfOneCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		g.start("a", handler(func(ctx context.Context, m *host.Member, r string) ([]byte, error) {
			words := strings.Fields(r)
			errs := make([]error, len(words))
			var all sync.WaitGroup
			for i, word := range words {
				all.Go(func() { _, errs[i] = proposeEach(ctx, m, word) })
			}
			all.Wait()
			return nil, errors.Join(errs...)
		}).config())
		send := g.attempts("a")
		for range 2 {
			if _, err := send("1 a=10 1 b=100 1000 a=10"); err != nil || g.read("a") != 1112 {
				t.Errorf("%v, with a total of %d", err, g.read("a"))
			}
		}
	})
}

func TestNameIsAddedUnderAnIdempotencyKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		a := g.start("a", host.Config{Bootstrap: true})
		for _, request := range []string{"1", "a=1", "a=10", "1"} {
			_, err := proposeEach(host.WithIdempotencyKey(within(t), "k"), a, request)
			if (err != nil) != (request == "a=10") || g.read("a") != 1 {
				t.Errorf("%s: %v, with a total of %d", request, err, g.read("a"))
			}
		}
	})
}

func TestRetryAcrossAnUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, cfg := newGroup(t), handler(proposeEach).config()
		a := g.start("a", host.AtLevel(0, cfg))
		send := g.attempts("a")
		_, err := a.Propose(host.WithIdempotencyKey(within(t), "k"), []byte("1"))
		if !errors.Is(err, host.ErrUpgradePending) {
			t.Errorf("an idempotency key at level 0: %v", err)
		}
		_, err = send("1 10")
		if err := errors.Join(err, a.Close()); err != nil {
			t.Fatal(err)
		}
		g.start("a", handler(proposeEach).config())
		advanceClock(5 * time.Second)
		if got, err := send("1 10 100"); got != "111" {
			t.Errorf("got %q, %v", got, err)
		}
	})
}

func TestRetryGetsTheResponseOfACompletedAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, attempt := newGroup(t), 0
		g.start("a", handler(func(ctx context.Context, m *host.Member, _ string) ([]byte, error) {
			attempt++
			_ = m.Read(ctx, func() {})
			result, err := m.Propose(ctx, fmt.Append(nil, attempt))
			if attempt == 1 {
				g.network.Cut("a", "client")
				g.network.Heal()
			}
			return result, err
		}).config())
		got, err := g.dial("a").Propose(within(t), nil)
		if string(got) != "1" || attempt != 2 || g.read("a") != 1 {
			t.Errorf("%v after %d attempts, with a total of %d", err, attempt, g.read("a"))
		}
	})
}

func TestHandlerProposesToASecondGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		second := g.start("second", host.Config{Bootstrap: true})
		g.start("third", host.Config{Bootstrap: true})
		third := g.dial("third")
		cfg := handler(func(ctx context.Context, m *host.Member, r string) ([]byte, error) {
			if r == "forward" {
				md, _ := metadata.FromIncomingContext(ctx)
				return third.Propose(metadata.NewOutgoingContext(ctx, md), []byte("7"))
			}
			_, err := m.Propose(ctx, []byte("1"))
			result, secondErr := second.Propose(ctx, []byte(r))
			return result, errors.Join(err, secondErr)
		}).config()
		fenced := make(chan error, 1)
		cfg.WhileLeader = func(ctx context.Context, _ *host.Member) error {
			_, err := second.Propose(ctx, []byte("0"))
			fenced <- err
			return nil
		}
		_ = g.start("a", cfg).WaitReady(within(t))
		_, _ = <-fenced, g.members["a"].Close()
		g.start("a", cfg) // its term now differs from that of the second group
		if err := <-fenced; err != nil {
			t.Errorf("WhileLeader: %v", err)
		}
		send := g.attempts("a")
		for range 2 {
			if got, err := send("5"); got != "5" || g.read("a") != 1 {
				t.Errorf("got %q, %v; the first group has %d", got, err, g.read("a"))
			}
		}
		if got, err := g.dial("a").Propose(within(t), []byte("forward")); string(got) != "7" {
			t.Errorf("with forwarded metadata: %q, %v", got, err)
		}
	})
}

func TestWritesContinueBesideALongPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, waiting := newGroup(t), make(chan struct{})
		g.start("a", handler(func(ctx context.Context, m *host.Member, r string) ([]byte, error) {
			if r == "poll" {
				close(waiting)
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return proposeEach(ctx, m, r)
		}).config())
		c := g.dial("a")
		go c.Propose(within(t), []byte("poll"))
		<-waiting
		const each = 64
		for i := range host.MaxOpenCalls/each + 1 {
			if _, err := c.Propose(within(t), []byte(strings.Repeat("1 ", each))); err != nil {
				t.Fatalf("call %d: %v", i, err)
			}
		}
	})
}

func TestStaleReadsContinueBesideALongPollWithoutAQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, waiting := newGroup(t), make(chan struct{})
		cfg := handler(func(ctx context.Context, m *host.Member, r string) ([]byte, error) {
			if r == "poll" {
				close(waiting)
				<-ctx.Done()
			}
			return nil, ctx.Err()
		}).config()
		g.start("a", cfg)
		cfg.Bootstrap, cfg.Join = false, []string{"a:1"}
		b := g.start("b", cfg)
		if err := b.WaitReady(within(t)); err != nil {
			t.Fatal(err)
		}
		c := g.dial("a")
		go c.Propose(within(t), []byte("poll"))
		<-waiting
		g.network.Cut("a", "b")
		for i := range 100 {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			_, err := c.Propose(ctx, []byte("stale"))
			if cancel(); err != nil {
				t.Fatalf("call %d: %v", i, err)
			}
		}
	})
}

func TestIdempotencyKey(t *testing.T) {
	eachJournalKind(t, func(t *testing.T, g *journals) {
		g.runAll(journal{}, "a")
		ctx := host.WithIdempotencyKey(within(t), "k")
		propose := func(ctx context.Context, name, command string, want error) {
			t.Helper()
			if _, err := g.members[name].Propose(ctx, []byte(command)); !errors.Is(err, want) {
				t.Fatalf("%q on %s: %v, want %v", command, name, err, want)
			}
		}
		propose(ctx, "a", "x", nil)
		propose(ctx, "a", "x", nil)
		g.runAll(journal{}, "a", "b") // a restart and a snapshot
		propose(ctx, "b", "x", nil)
		propose(ctx, "b", "y", host.ErrCommandMismatch)
		propose(host.WithCommandName(ctx, "second"), "b", "z", nil)
		propose(host.WithIdempotencyKey(ctx, "other"), "a", "x", nil)
		g.wantText("x;z;x;", "a", "b")
	})
}
