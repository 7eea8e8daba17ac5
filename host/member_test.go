package host_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hosttest"
)

// counter adds numbers and rejects other commands.
type counter struct{ N int }

func (c *counter) Apply(command []byte) ([]byte, error) {
	n, err := strconv.Atoi(string(command))
	if err != nil {
		return nil, fmt.Errorf("%q is not a number", command)
	}
	c.N += n
	return strconv.AppendInt(nil, int64(c.N), 10), nil
}
func (c *counter) Snapshot(w io.Writer) error { return json.NewEncoder(w).Encode(c) }
func (c *counter) Restore(r io.Reader) error  { return json.NewDecoder(r).Decode(c) }
func (c *counter) Query([]byte) ([]byte, error) {
	return strconv.AppendInt(nil, int64(c.N), 10), nil
}

// onDisk returns the counter as an on-disk state.
func onDisk(string) host.State {
	d := host.OnDisk(func(b *host.Batch, command []byte) ([]byte, error) {
		c := &counter{}
		c.N, _ = strconv.Atoi(string(b.Get([]byte("n"))))
		result, err := c.Apply(command)
		b.Set([]byte("n"), result)
		return result, err
	})
	d.Query = func(r *host.Reader, _ []byte) ([]byte, error) { return r.Get([]byte("n")), nil }
	return d
}

// testLog writes the members' logs to the test log. It fails on terms of "kvorum serve", which an
// application's operators would not know.
type testLog struct{ t *testing.T }

func (l testLog) Write(b []byte) (int, error) {
	l.t.Log(strings.TrimSpace(string(b)))
	for _, word := range []string{"--initial-cluster", "peer URL", "--data-dir", "--archive"} {
		if strings.Contains(string(b), word) {
			l.t.Errorf("the log mentions %s", word)
		}
	}
	return len(b), nil
}

// group holds a test's members by name.
type group struct {
	t       *testing.T
	network *hosttest.Network
	state   func(name string) host.State
	members map[string]*host.Member
}

func newGroup(t *testing.T) *group {
	return &group{
		t: t, network: hosttest.NewNetwork(), members: make(map[string]*host.Member),
		state: func(string) host.State { return host.InMemory(&counter{}) },
	}
}

// start starts a member and closes it when the test ends.
func (g *group) start(name string, cfg host.Config) *host.Member {
	g.t.Helper()
	cfg.State = g.state(name)
	cfg.Logger = g.logger(name)
	m, err := host.Open(g.network.Config(name, cfg))
	if err != nil {
		g.t.Fatal(err)
	}
	g.t.Cleanup(func() { _ = m.Close() })
	g.members[name] = m
	return m
}

func (g *group) logger(name string) *slog.Logger {
	return slog.New(slog.NewTextHandler(testLog{g.t}, nil)).With("member", name)
}

func (g *group) read(name string) int {
	g.t.Helper()
	answer, err := g.members[name].Query(within(g.t), nil)
	if err != nil {
		g.t.Fatalf("read at %s: %v", name, err)
	}
	n, _ := strconv.Atoi(string(answer))
	return n
}

// within returns a context with a generous timeout.
func within(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func (g *group) three() {
	g.t.Helper()
	a := g.start("a", host.Config{Bootstrap: true})
	g.start("b", host.Config{})
	g.start("c", host.Config{Join: []string{"a:1"}})
	if err := a.Add(within(g.t), "b", "b:1"); err != nil {
		g.t.Fatal(err)
	}
	for _, m := range g.members {
		if err := m.WaitReady(within(g.t)); err != nil {
			g.t.Fatal(err)
		}
	}
}

func TestThreeMembers(t *testing.T) {
	t.Parallel()
	t.Run("in memory", func(t *testing.T) { testThreeMembers(t, newGroup(t)) })
	t.Run("on disk", func(t *testing.T) {
		g := newGroup(t)
		g.state = onDisk
		testThreeMembers(t, g)
	})
}

func testThreeMembers(t *testing.T, g *group) {
	g.three()
	for i, name := range []string{"a", "b", "c"} {
		result, err := g.members[name].Propose(within(t), []byte("10"))
		if err != nil || string(result) != strconv.Itoa(10*(i+1)) {
			t.Errorf("at %s: %q, %v", name, result, err)
		}
	}
	_, err := g.members["b"].Propose(within(t), []byte("ten"))
	if no := new(host.Rejected); !errors.As(err, &no) || no.Text != `"ten" is not a number` {
		t.Errorf("rejected command: %v", err)
	}
	for name := range g.members {
		if n := g.read(name); n != 30 {
			t.Errorf("%s has %d", name, n)
		}
	}
}

// TestNoSecondGroup wipes the first member and bootstraps it again. It must stop, refuse to
// restart, and rejoin by following the error's remedy. The original group must be unaffected.
func TestNoSecondGroup(t *testing.T) {
	t.Parallel()
	g := newGroup(t)
	g.three()
	ctx := within(t)
	if _, err := g.members["b"].Propose(ctx, []byte("7")); err != nil {
		t.Fatal(err)
	}
	if err := g.members["a"].Close(); err != nil {
		t.Fatal(err)
	}
	g.network.Wipe("a")
	second := g.start("a", host.Config{Bootstrap: true})
	select {
	case <-second.Done():
	case <-ctx.Done():
		t.Fatal("there are two groups")
	}
	if err := second.Err(); !errors.Is(err, host.ErrSecondGroup) ||
		!strings.Contains(err.Error(), "--join") {
		t.Errorf("stopped with %v", err)
	}
	cfg := g.network.Config("a", host.Config{Bootstrap: true, State: g.state("a")})
	if _, err := host.Open(cfg); !errors.Is(err, host.ErrSecondGroup) {
		t.Errorf("the next start: %v", err)
	}
	g.network.Wipe("a")
	if err := g.start("a", host.Config{Join: []string{"b:1"}}).WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	if n := g.read("a"); n != 7 {
		t.Errorf("the counter is %d", n)
	}
}

// TestMembershipChanges replaces a member that lost its disk, and demotes, promotes and removes
// others.
func TestMembershipChanges(t *testing.T) {
	t.Parallel()
	g := newGroup(t)
	g.state = onDisk
	g.three()
	ctx := within(t)
	a := g.members["a"]
	if _, err := a.Propose(ctx, []byte("7")); err != nil {
		t.Fatal(err)
	}
	err := a.Add(ctx, "d", "c:1")
	if !errors.Is(err, host.ErrBadChange) || !strings.Contains(err.Error(), `is named "c", not "d"`) {
		t.Errorf("a member under another name: %v", err)
	}
	if err := a.Remove(ctx, "nobody"); !errors.Is(err, host.ErrNoSuchMember) {
		t.Errorf("remove an unknown member: %v", err)
	}

	old := g.members["c"].ID()
	if err := g.members["c"].Close(); err != nil {
		t.Fatal(err)
	}
	g.network.Wipe("c")
	c := g.start("c", host.Config{Join: []string{"b:1"}})
	if err := c.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	if c.ID() == old || g.read("c") != 7 {
		t.Errorf("member %s came back as %s with %d", old, c.ID(), g.read("c"))
	}
	if err := a.Add(ctx, "c", "c:1"); err != nil { // returns once c is a voter
		t.Error(err)
	}

	if err := a.Demote(ctx, "b"); err != nil {
		t.Error(err)
	}
	if i := slices.IndexFunc(a.Members(), func(p host.Peer) bool { return p.Learner }); i < 0 ||
		a.Members()[i].Name != "b" {
		t.Errorf("after b was demoted: %+v", a.Members())
	}
	if err := a.Promote(ctx, "b"); err != nil {
		t.Error(err)
	}
	// The leader removes itself and must stop.
	if err := a.Remove(ctx, "a"); err != nil {
		t.Error(err)
	}
	select {
	case <-a.Done():
	case <-ctx.Done():
		t.Fatal("the removed member did not stop")
	}
	if !errors.Is(a.Err(), host.ErrRemoved) {
		t.Errorf("the removed member stopped with %v", a.Err())
	}
	if n := g.read("b"); n != 7 || len(g.members["b"].Members()) != 2 {
		t.Errorf("the remaining members have counter %d and members %+v", n,
			g.members["b"].Members())
	}
	_, err = host.Open(g.network.Config("a", host.Config{State: onDisk("a")}))
	if !errors.Is(err, host.ErrRemoved) {
		t.Errorf("restart of a removed member: %v", err)
	}
}

// TestDuplicateNameIsRejected checks that a running member cannot be replaced by another with the
// same name.
func TestDuplicateNameIsRejected(t *testing.T) {
	g := newGroup(t)
	g.three()
	cfg := g.network.Config("x", host.Config{
		State: g.state("x"), Logger: slog.New(slog.DiscardHandler),
	})
	cfg.ID = "c"
	m, err := host.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	err = g.members["a"].AddLearner(within(t), "c", "x:1")
	if !errors.Is(err, host.ErrBadChange) || !strings.Contains(err.Error(),
		"already running at c:1") {
		t.Errorf("a second c: %v", err)
	}
}

func TestPromotingAVoterChangesNothing(t *testing.T) {
	t.Parallel()
	a := newGroup(t).start("a", host.Config{Bootstrap: true})
	if err := a.Promote(within(t), "a"); err != nil || a.Members()[0].Promote {
		t.Fatalf("the members are %+v: %v", a.Members(), err)
	}
	if err := a.WaitReady(within(t)); err != nil {
		t.Error(err)
	}
}

func TestRemovalKeepsTheQuorum(t *testing.T) {
	synctest.Test(t, testRemovalKeepsTheQuorum)
}

func testRemovalKeepsTheQuorum(t *testing.T) {
	g := newGroup(t)
	g.three()
	a, ctx := g.members["a"], within(t)
	g.network.Crash("c")
	if err := a.Remove(ctx, "b"); !errors.Is(err, host.ErrUnhealthy) {
		t.Fatalf("remove b while c is down: %v", err)
	}
	if err := g.members["b"].Demote(ctx, "b"); !errors.Is(err, host.ErrUnhealthy) {
		t.Fatalf("demote b while c is down: %v", err)
	}
	if err := errors.Join(a.Remove(ctx, "c"), a.Remove(ctx, "b")); err != nil {
		t.Fatal(err)
	}
}

func TestReturnUnderALeaderThatWasAddedMeanwhile(t *testing.T) {
	synctest.Test(t, testReturnUnderALeaderThatWasAddedMeanwhile)
}

func testReturnUnderALeaderThatWasAddedMeanwhile(t *testing.T) {
	g := newGroup(t)
	g.three()
	g.start("d", host.Config{})
	a, ctx := g.members["a"], within(t)
	if err := errors.Join(g.members["c"].Close(), a.Add(ctx, "d", "d:1"),
		a.TransferLeadership(ctx, "d")); err != nil {
		t.Fatal(err)
	}
	if _, err := a.Propose(ctx, []byte("7")); err != nil {
		t.Fatal(err)
	}
	g.start("c", host.Config{})
	if n := g.read("c"); n != 7 {
		t.Errorf("c reads %d", n)
	}
}
