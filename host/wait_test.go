package host_test

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hostclient"
	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/replica"
)

// boundedCall is a public call, and how long it may take without a deadline. It needs one if the
// bound is 0.
type boundedCall struct {
	bound time.Duration
	call  func(context.Context) error
}

func boundedCalls(m *host.Member, c *hostclient.Client) map[string]boundedCall {
	const quorum = replica.DefaultWaitTicks * 50 * time.Millisecond // the tick of journals
	const client = hostclient.DefaultTimeout
	type ctx = context.Context
	one := []byte("1")
	return map[string]boundedCall{
		"Propose": {quorum, func(x ctx) error { return errorOf(m.Propose(x, one)) }},
		"Propose with a key": {quorum, func(x ctx) error {
			return errorOf(m.Propose(host.WithIdempotencyKey(x, "k"), one))
		}},
		"Read":          {quorum, func(x ctx) error { return m.Read(x, func() {}) }},
		"Query":         {quorum, func(x ctx) error { return errorOf(m.Query(x, nil)) }},
		"Backup":        {quorum, func(x ctx) error { return errorOf(m.Backup(x, io.Discard)) }},
		"Promote":       {quorum, func(x ctx) error { return m.Promote(x, "nobody") }},
		"Demote":        {quorum, func(x ctx) error { return m.Demote(x, "nobody") }},
		"Remove":        {quorum, func(x ctx) error { return m.Remove(x, "nobody") }},
		"RemoveWitness": {time.Minute, m.RemoveWitness},
		"Add":           {0, func(x ctx) error { return m.Add(x, "d", "d:1") }},
		"AddLearner":    {0, func(x ctx) error { return m.AddLearner(x, "d", "d:1") }},
		"Transfer":      {0, func(x ctx) error { return m.TransferLeadership(x, "b") }},
		"WaitReady":     {0, m.WaitReady},
		"Progress and ReadStale": {time.Second, func(x ctx) error {
			m.Progress(x)
			m.ReadStale(func() {})
			return nil
		}},
		"client's Propose": {client, func(x ctx) error { return errorOf(c.Propose(x, one)) }},
		"client's Query":   {client, func(x ctx) error { return errorOf(c.Query(x, nil)) }},
		"client's Unnumbered": {client, func(x ctx) error {
			return errorOf(hostpb.NewHostClient(c.Unnumbered()).Query(x, nil))
		}},
		"client's NewStream": {0, func(x ctx) error {
			return errorOf(c.NewStream(x, &grpc.StreamDesc{ServerStreams: true}, "/test.App/No"))
		}},
	}
}

func errorOf[T any](_ T, err error) error { return err }

// troubledMembers bring member x into each state in which it cannot serve.
var troubledMembers = map[string]func(g *journals){
	"no group": func(g *journals) { _, _ = g.open("x", journal{}, host.Config{}) },
	"restarted alone": func(g *journals) {
		g.runAll(journal{}, "a", "b", "x")
		g.isolate("x")
		_, _ = g.open("x", journal{}, host.Config{})
	},
	"follower cut off": func(g *journals) {
		g.runAll(journal{}, "a", "b", "x")
		g.isolate("x")
	},
	"learner cut off": func(g *journals) {
		g.runAll(journal{}, "a", "b")
		g.run("x", journal{}, host.Config{Learner: true})
		g.isolate("x")
	},
	"leader cut off": func(g *journals) {
		g.runAll(journal{}, "a", "b", "x")
		_ = g.members["a"].TransferLeadership(within(g.t), "x")
		g.isolate("x")
	},
	"closed": func(g *journals) {
		g.runAll(journal{}, "a", "b", "x")
		_ = g.members["x"].Close()
	},
	"closed without a group": func(g *journals) {
		x, _ := g.open("x", journal{}, host.Config{})
		_ = x.Close()
	},
	"removed": func(g *journals) {
		g.runAll(journal{}, "a", "b", "x")
		_ = g.members["a"].Remove(within(g.t), "x")
	},
	"no majority agrees": func(g *journals) {
		g.runAll(faulty("a"), "a")
		g.runAll(faulty("x"), "x")
		g.propose("a", "x")
		g.settle()
	},
}

func (g *journals) isolate(name string) {
	for other := range g.members {
		g.network.Cut(name, other)
	}
}

func TestEveryCallEndsWithinItsBound(t *testing.T) {
	testrun.RequireE2E(t)
	t.Parallel()
	const deadline, slack = 3 * time.Second, 500 * time.Millisecond
	for state, enter := range troubledMembers {
		t.Run(state, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newJournals(t, journal.onDisk)
				enter(g)
				var all sync.WaitGroup
				stop, cancel := context.WithCancel(context.Background())
				defer time.AfterFunc(2*time.Minute, cancel).Stop()
				defer all.Wait()
				check := func(ctx context.Context, name string, c boundedCall, most time.Duration) {
					began := time.Now()
					err := c.call(ctx)
					if took := time.Since(began); took > most+slack {
						t.Errorf("%s took %v, want at most %v: %v", name, took, most, err)
					}
				}
				for name, c := range boundedCalls(g.members["x"], g.dial("x")) {
					all.Go(func() {
						ctx, cancel := context.WithTimeout(stop, deadline)
						defer cancel()
						check(ctx, name+" with a deadline", c, deadline)
					})
					if c.bound > 0 {
						all.Go(func() { check(stop, name, c, c.bound) })
					}
				}
			})
		})
	}
}

func TestCallOnAClosedClientHasAKnownOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		g.start("a", host.Config{Bootstrap: true})
		c := g.dial("a")
		wantSum(t, c, "1", "1")
		_ = c.Close()
		_, err := c.Propose(within(t), []byte("1"))
		if err == nil || errors.Is(err, hostclient.ErrUnknown) {
			t.Error(err)
		}
	})
}

// slowSnapshots is a state machine whose Snapshot takes a minute once slow is set.
type slowSnapshots struct {
	counter
	slow atomic.Bool
}

func (s *slowSnapshots) Snapshot(w io.Writer) error {
	if s.slow.Load() {
		time.Sleep(time.Minute)
	}
	return s.counter.Snapshot(w)
}

func TestContextInterruptsAReadThatWaitsForASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state := new(slowSnapshots)
		g := newJournals(t, func(journal) host.State { return host.InMemory(state) })
		m := g.run("a", journal{}, host.Config{})
		g.settle() // an idle group, so that no Apply waits for the snapshot
		state.slow.Store(true)
		var backup sync.WaitGroup
		defer backup.Wait()
		backup.Go(func() { _, _ = m.Backup(t.Context(), io.Discard) })
		synctest.Wait()
		state.slow.Store(false)
		for name, read := range map[string]func(context.Context) error{
			"Read":  func(ctx context.Context) error { return m.Read(ctx, func() { t.Error("ran") }) },
			"Query": func(ctx context.Context) error { return errorOf(m.Query(ctx, nil)) },
		} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if err := read(ctx); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%s: %v", name, err)
			}
			cancel()
		}
		if err := m.Read(t.Context(), func() {}); err != nil {
			t.Errorf("a read without a deadline: %v", err)
		}
		if _, err := m.Propose(within(t), []byte("1")); err != nil { // no read has kept the lock
			t.Error(err)
		}
	})
}

func TestReadKeysIsLinearizable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newJournals(t, journal.onDisk)
		g.runAll(journal{}, "a", "b", "x")
		g.propose("a", "first")
		var text string
		read := func(r *host.Reader) error {
			text = string(r.Get([]byte("text")))
			return errEnough
		}
		x := g.members["x"]
		if err := x.ReadKeys(t.Context(), read); !errors.Is(err, errEnough) || text != "first;" {
			t.Errorf("read %q: %v", text, err)
		}
		g.isolate("x")
		if err := x.ReadKeys(t.Context(), read); status.Code(err) != codes.Unavailable {
			t.Errorf("without a quorum: %v", err)
		}
	})
}
