package replica

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/transport"
)

// groupOf starts a group of the members 1 to n.
func groupOf(t *testing.T, n int) *group3 {
	g := &group3{t: t, net: transport.NewNetwork(1)}
	for id := range MemberID(n) {
		g.voters = append(g.voters, id+1)
	}
	for _, id := range g.voters {
		g.nodes = append(g.nodes, &node{id: id, fs: vfs.NewCrashableMem()})
	}
	for _, n := range g.nodes {
		g.start(n)
	}
	return g
}

// join starts a member without a configuration.
func (g *group3) join(id MemberID) *node {
	n := &node{id: id, fs: vfs.NewCrashableMem()}
	voters := g.voters
	g.voters = []MemberID{}
	g.start(n)
	g.voters = voters
	g.nodes = append(g.nodes, n)
	return n
}

func reconfigure(t *testing.T, n *node, r Reconfiguration) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	_, err := n.Reconfigure(ctx, r)
	return err
}

// promote promotes a learner as soon as it has started.
func promote(t *testing.T, n *node, id MemberID) {
	t.Helper()
	err := ErrNotStarted
	for range 600 {
		if err = reconfigure(t, n, Reconfiguration{Add: []MemberID{id}}); !errors.Is(err,
			ErrNotStarted) && !errors.Is(err, ErrNotSent) {
			break
		}
		time.Sleep(100 * time.Millisecond) // fake time
	}
	if err != nil {
		t.Fatalf("promote %d: %v", id, err)
	}
}

// TestGrowAndShrink grows a group from one member to three, and then removes the leader and
// a follower in one change.
func TestGrowAndShrink(t *testing.T) {
	t.Run("connected", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { growAndShrink(t, false) })
	})
	t.Run("a follower misses its removal", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { growAndShrink(t, true) })
	})
}

func growAndShrink(t *testing.T, partition bool) {
	g := groupOf(t, 1)
	defer g.close()
	first := g.leader()
	add(t, first, 1)
	for _, id := range []MemberID{2, 3} {
		n := g.join(id)
		if err := reconfigure(t, first, Reconfiguration{Learn: []MemberID{id}}); err != nil {
			t.Fatalf("add %d: %v", id, err)
		}
		promote(t, n, id) // requested at the learner, which forwards the change
	}
	if got := add(t, g.nodes[2], 1); got != 2 {
		t.Errorf("the sum at the new member is %d, want 2", got)
	}

	leader := g.leader()
	followers := slices.DeleteFunc(slices.Clone(g.nodes), func(n *node) bool { return n == leader })
	other, survivor := followers[0], followers[1]
	g.net.Isolate(other.id, partition)
	if err := reconfigure(t, leader, Reconfiguration{Remove: []MemberID{
		leader.id, other.id,
	}}); err != nil && !errors.Is(err, ErrUnknown) {
		t.Fatalf("remove %d and %d: %v", leader.id, other.id, err)
	}
	time.Sleep(10 * time.Second) // fake time
	if c := survivor.Status().Config; len(c.Voters) != 1 || c.IsJoint() {
		t.Fatalf("the configuration is %+v", c)
	}

	for _, n := range []*node{leader, other} {
		// Raft stops replicating to a member as soon as its removal is applied, so even a
		// connected member can miss that entry. In production, the remaining voters then reject
		// its connections. The in-memory network has no such check, so the test reports it.
		if n.Status().Config.Contains(n.id) {
			n.HandleRemoved(survivor.id)
		}
		select {
		case <-n.Done():
		case <-time.After(time.Minute):
			t.Fatalf("removed member %d is still running", n.id)
		}
		if err := n.Err(); !errors.Is(err, ErrRemoved) || errors.Is(err, ErrBroken) {
			t.Errorf("member %d stopped with %v", n.id, err)
		}
	}
	g.nodes = []*node{survivor}
	if got := add(t, survivor, 1); got != 3 {
		t.Errorf("the sum is %d, want 3", got)
	}
}

// TestSelfRemovalWithoutTheCommit removes a follower at its own request, while it receives nothing
// from the leader.
func TestSelfRemovalWithoutTheCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := groupOf(t, 3)
		defer g.close()
		leader := g.leader()
		i := slices.IndexFunc(g.nodes, func(n *node) bool { return n != leader })
		leaving := g.nodes[i]
		add(t, leaving, 1)
		g.nodes = slices.Delete(g.nodes, i, i+1)
		defer leaving.Close()
		g.net.SetFaults(leader.id, leaving.id, transport.Faults{Cut: true})

		done := make(chan error)
		go func() {
			done <- reconfigure(t, leaving, Reconfiguration{Remove: []MemberID{leaving.id}})
		}()
		time.Sleep(200 * time.Millisecond) // fake time
		for _, n := range g.nodes {
			if n.Status().Config.Contains(leaving.id) {
				t.Errorf("member %d has not applied the removal", n.id)
			}
			leaving.HandleRemoved(n.id)
		}
		if err := <-done; !errors.Is(err, ErrUnknown) || !errors.Is(err, ErrRemoved) {
			t.Errorf("got %v, want ErrUnknown and ErrRemoved", err)
		}
	})
}

// TestCompareAndSet checks that a change with a stale precondition is rejected, that an
// unconditional one is applied, and that each kind of rejection has its own error.
func TestCompareAndSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := groupOf(t, 3)
		defer g.close()
		leader := g.leader()
		follower := g.nodes[0]
		if follower == leader {
			follower = g.nodes[1]
		}
		seen := follower.Status().ConfigIndex
		if err := reconfigure(t, leader, Reconfiguration{
			If: seen, Learn: []MemberID{4},
		}); err != nil {
			t.Fatal(err)
		}
		for _, n := range []*node{leader, follower} {
			if err := reconfigure(t, n, Reconfiguration{
				If: seen, Learn: []MemberID{5},
			}); !errors.Is(err, ErrConfigChanged) {
				t.Errorf("at %d: %v", n.id, err)
			}
		}
		if err := reconfigure(t, follower, Reconfiguration{Learn: []MemberID{5}}); err != nil {
			t.Errorf("without a condition: %v", err)
		}
		for want, r := range map[error]Reconfiguration{
			ErrNoVoters:   {Learn: []MemberID{1, 2, 3}},
			ErrNotMember:  {Remove: []MemberID{9}},
			ErrNotStarted: {Add: []MemberID{4}},
			ErrBadChange:  {Add: []MemberID{4}, Remove: []MemberID{4}},
		} {
			if err := reconfigure(t, follower, r); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		}
		if got := add(t, follower, 1); got != 1 {
			t.Errorf("the sum is %d", got)
		}
	})
}

// TestReconfigureErrors checks the errors for a change that was not sent, one whose outcome is
// unknown, and one that overlaps another.
func TestReconfigureErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := groupOf(t, 3)
		defer g.close()
		leader := g.leader()
		g.net.Isolate(leader.id, true)
		ctx, cancel := context.WithTimeout(context.Background(), 500*time.Millisecond)
		defer cancel()
		second := make(chan error)
		go func() {
			time.Sleep(100 * time.Millisecond) // fake time
			_, err := leader.Reconfigure(ctx, Reconfiguration{Learn: []MemberID{5}})
			second <- err
		}()
		if _, err := leader.Reconfigure(ctx, Reconfiguration{Learn: []MemberID{4}}); !errors.Is(err,
			ErrUnknown) {
			t.Errorf("on a partitioned leader: %v", err)
		}
		if err := <-second; !errors.Is(err, ErrReconfiguring) {
			t.Errorf("the overlapping change: %v", err)
		}
		time.Sleep(5 * time.Second) // until the leader steps down
		ctx, cancel = context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		if _, err := leader.Reconfigure(ctx, Reconfiguration{Learn: []MemberID{4}}); !errors.Is(err,
			ErrNoLeader) {
			t.Errorf("without a leader: %v", err)
		}
		g.net.Isolate(leader.id, false)
		g.leader()
		if err := reconfigure(t, leader, Reconfiguration{Learn: []MemberID{6}}); err != nil {
			t.Errorf("after the partition healed: %v", err)
		}
		if s := leader.Status(); s.Config.Contains(4) && s.Config.Contains(5) {
			t.Errorf("a change that was never sent was applied: %+v", s.Config)
		}
	})
}

// TestWipedMemberIsRefused checks that a voter that has lost its disk stops with ErrWiped.
func TestWipedMemberIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := groupOf(t, 3)
		defer g.close()
		leader := g.leader()
		lost := g.nodes[0]
		if lost == leader {
			lost = g.nodes[1]
		}
		add(t, lost, 1)
		if err := lost.Close(); err != nil {
			t.Fatal(err)
		}
		g.nodes = slices.DeleteFunc(g.nodes, func(n *node) bool { return n == lost })
		again := g.join(lost.id)
		select {
		case <-again.Done():
		case <-time.After(time.Minute):
			t.Fatal("the wiped member is still running")
		}
		if err := again.Err(); !errors.Is(err, ErrWiped) {
			t.Errorf("the member stopped with %v", err)
		}
		g.nodes = slices.DeleteFunc(g.nodes, func(n *node) bool { return n == again })
	})
}

// TestWipedLearnerIsRefusedAgain has a learner lose its disk and receive a snapshot from a new
// leader. The learner must stop, and must fail every restart with that snapshot, until it is
// removed and added again with an empty disk.
func TestWipedLearnerIsRefusedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := groupOf(t, 3)
		defer g.close()
		old := g.leader()
		learner := g.join(4)
		learn := func() {
			err := reconfigure(t, g.leader(), Reconfiguration{Learn: []MemberID{4}})
			if err != nil {
				t.Fatal(err)
			}
		}
		learn()
		add(t, learner, 1)
		leave := func(n *node) {
			g.nodes = slices.DeleteFunc(g.nodes, func(other *node) bool { return n == other })
		}
		if err := learner.Close(); err != nil {
			t.Fatal(err)
		}
		leave(learner)
		if err := old.TransferLeadership(t.Context(), 0); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second) // boot numbers have a resolution of one second
		again := g.join(4)
		leave(again)
		select {
		case <-again.Done():
		case <-time.After(time.Minute):
			t.Fatal("the wiped learner is still running")
		}
		if err := again.Err(); !errors.Is(err, ErrWiped) {
			t.Errorf("the learner stopped with %v", err)
		}
		for range 2 {
			if err := g.open(again, []MemberID{}); !errors.Is(err, ErrWiped) {
				g.nodes = append(g.nodes, again)
				t.Fatalf("restart with the received snapshot: got %v, want ErrWiped", err)
			}
		}
		if err := reconfigure(t, g.leader(), Reconfiguration{Remove: []MemberID{4}}); err != nil {
			t.Fatal(err)
		}
		fresh := g.join(4)
		learn()
		if got := add(t, fresh, 1); got != 2 {
			t.Errorf("with an empty disk, after its removal: the sum is %d, want 2", got)
		}
		if err := fresh.Close(); err != nil {
			t.Fatal(err)
		}
		if err := g.open(fresh, []MemberID{}); err != nil {
			t.Errorf("next restart: %v", err)
		}
	})
}

// The member limit is enforced when a change is applied.
func TestMaxMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := groupOf(t, 1)
		defer g.close()
		n := g.leader()
		next := MemberID(2)
		for next <= group.MaxMembers {
			var ids []MemberID
			for len(ids) < group.MaxChangeMembers && next <= group.MaxMembers {
				ids = append(ids, next)
				next++
			}
			if err := reconfigure(t, n, Reconfiguration{Learn: ids}); err != nil {
				t.Fatal(err)
			}
		}
		if err := reconfigure(t, n, Reconfiguration{Learn: []MemberID{next}}); !errors.Is(err,
			ErrTooManyMembers) {
			t.Errorf("member %d: %v", next, err)
		}
	})
}

// blockingLog is a log handler that blocks on the configuration change message until end is closed.
type blockingLog struct{ end chan struct{} }

func (blockingLog) Enabled(context.Context, slog.Level) bool { return true }
func (l blockingLog) WithAttrs([]slog.Attr) slog.Handler     { return l }
func (l blockingLog) WithGroup(string) slog.Handler          { return l }
func (l blockingLog) Handle(_ context.Context, r slog.Record) error {
	if r.Message == "applied configuration change" {
		<-l.end
	}
	return nil
}

// TestChangesRightAfterEachOther proposes a change as soon as the previous one returns, while
// the applier is still processing it.
func TestChangesRightAfterEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		state, err := InMemory(fs, "state", []MemberID{1}, &counter{})
		if err != nil {
			t.Fatal(err)
		}
		log := blockingLog{make(chan struct{})}
		m, err := Open(Config{
			ID: 1, FS: fs, Dir: "log", Create: true, StateMachine: state,
			Transport: transport.NewNetwork(1).Member(1), Logger: slog.New(log),
		})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := m.Reconfigure(t.Context(), Reconfiguration{Learn: []MemberID{2}}); err != nil {
			t.Fatal(err)
		}
		second := make(chan error, 1)
		go func() {
			_, err := m.Reconfigure(t.Context(), Reconfiguration{Learn: []MemberID{3}})
			second <- err
		}()
		synctest.Wait()
		close(log.end)
		if err := <-second; err != nil {
			t.Error(err)
		}
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	})
}
