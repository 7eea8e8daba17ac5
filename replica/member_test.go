package replica

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/transport"
)

// counter is a state machine in which each command adds to a number.
type counter struct {
	Sum, Commands int
	delay         time.Duration // time to apply each command
}

func (c *counter) Apply(command []byte) any {
	time.Sleep(c.delay)
	n, err := strconv.Atoi(string(command))
	if err != nil {
		return err
	}
	c.Sum, c.Commands = c.Sum+n, c.Commands+1
	return c.Sum
}
func (c *counter) Snapshot(w io.Writer) error { return json.NewEncoder(w).Encode(c) }
func (c *counter) Restore(r io.Reader) error {
	*c = counter{}
	return json.NewDecoder(r).Decode(c)
}

// node is a member together with its disk, which survives restarts.
type node struct {
	*Member
	id    MemberID
	fs    *vfs.MemFS
	state *counter
	// stall, if set, blocks every log sync until the channel is closed.
	stall    atomic.Pointer[chan struct{}]
	syncTime time.Duration // of the log, in fake time
}

// logDisk is a node's log file system, whose syncs can be stalled.
type logDisk struct {
	vfs.FS
	of *node
}

func (d logDisk) OpenReadWrite(
	name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption,
) (vfs.File, error) {
	f, err := d.FS.OpenReadWrite(name, category, opts...)
	return logFile{f, d.of}, err
}

type logFile struct {
	vfs.File
	of *node
}

func (f logFile) SyncData() error {
	if still := f.of.stall.Load(); still != nil {
		<-*still
	}
	time.Sleep(f.of.syncTime)
	return f.File.SyncData()
}

// group3 is a group on an in-memory network, by default of three members.
type group3 struct {
	t       *testing.T
	net     *transport.Network
	limits  Limits
	voters  []MemberID   // initial voters; nil means 1, 2 and 3
	maxSend atomic.Int64 // largest number of bytes passed to one Send
	nodes   []*node

	delay      time.Duration // of each message, in fake time
	pipelining bool
	witness    func(MemberID) (WitnessStore, error)
}

func newGroup(t *testing.T, limits Limits) *group3 {
	g := &group3{t: t, net: transport.NewNetwork(1), limits: limits, pipelining: true}
	for id := range MemberID(3) {
		g.nodes = append(g.nodes, &node{id: id + 1, fs: vfs.NewCrashableMem()})
	}
	for _, n := range g.nodes {
		g.start(n)
	}
	return g
}

func (g *group3) start(n *node) {
	g.t.Helper()
	voters := g.voters
	if voters == nil {
		voters = []MemberID{1, 2, 3}
	}
	if err := g.open(n, voters); err != nil {
		g.t.Fatal(err)
	}
}

// open starts n with the given initial voters.
func (g *group3) open(n *node, voters []MemberID) error {
	n.state = &counter{}
	state, err := InMemory(n.fs, "state", voters, n.state)
	if err != nil {
		return err
	}
	peers := g.net.Member(n.id)
	if g.delay > 0 {
		peers = &distant{Transport: peers, delay: g.delay}
	}
	limits := g.limits
	if limits.SegmentBytes == 0 {
		limits.SegmentBytes = 256 << 10 // every sync in memory copies the whole segment
	}
	n.Member, err = Open(Config{
		ID: n.id, Cluster: 7, FS: logDisk{n.fs, n}, Dir: "log", Create: true, StateMachine: state,
		Transport: measured{peers, &g.maxSend}, Limits: limits,
		Pipelining: func() bool { return g.pipelining }, Witness: g.witness,
	})
	return err
}

// measured is a transport that records the size of the largest Send.
type measured struct {
	transport.Transport
	most *atomic.Int64
}

func (t measured) Send(to MemberID, msgs []*raftpb.Message) {
	size := 0
	for _, m := range msgs {
		size += proto.Size(m)
	}
	for most := t.most.Load(); int64(size) > most &&
		!t.most.CompareAndSwap(most, int64(size)); most = t.most.Load() {
	}
	t.Transport.Send(to, msgs)
}

func (g *group3) close() {
	for _, n := range g.nodes {
		if err := n.Close(); err != nil {
			g.t.Errorf("close %d: %v", n.id, err)
		}
	}
}

// leader waits for a leader, other than the given members, that has committed an entry in its term.
func (g *group3) leader(but ...MemberID) *node {
	g.t.Helper()
	for range 600 {
		for _, n := range g.nodes {
			if s := n.Leadership(); s.Role == Leader && s.CommittedInTerm && !contains(but, n.id) {
				return n
			}
		}
		time.Sleep(100 * time.Millisecond) // fake time
	}
	for _, n := range g.nodes {
		g.t.Logf("member %s: %+v, conflicts %+v", n.id, n.Leadership(), n.Conflicts())
	}
	g.t.Fatal("no leader")
	return nil
}

func contains(ids []MemberID, id MemberID) bool {
	for _, x := range ids {
		if x == id {
			return true
		}
	}
	return false
}

func add(t *testing.T, n *node, k int) int {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	got, err := n.Propose(ctx, []byte(strconv.Itoa(k)))
	if err != nil {
		t.Fatalf("add %d at %d: %v", k, n.id, err)
	}
	return got.(int)
}

func TestProposeAndReadEverywhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, Limits{})
		defer g.close()
		g.leader()
		want := 0
		for k := 1; k <= 30; k++ {
			want += k
			if got := add(t, g.nodes[k%3], k); got != want {
				t.Fatalf("sum is %d, want %d", got, want)
			}
			reader := g.nodes[(k+1)%3]
			index, err := reader.Read(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if s := reader.Status(); s.Applied < index {
				t.Fatalf("read index %d and applied %d", index, s.Applied)
			}
		}
	})
}

// Concurrent requests are batched into few entries.
func TestOneEntryForManyRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, Limits{})
		defer g.close()
		n := g.leader()
		before := n.Status().Applied
		var wg sync.WaitGroup
		for range 1000 {
			wg.Go(func() { add(t, n, 1) })
		}
		wg.Wait()
		if entries := n.Status().Applied - before; entries > 100 {
			t.Errorf("1000 requests became %d entries", entries)
		}
	})
}

// TestNextSegmentIsPreallocated checks that the member preallocates the next log segment.
func TestNextSegmentIsPreallocated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, Limits{SegmentBytes: 32 << 10})
		defer g.close()
		n := g.leader()
		for range 1000 {
			add(t, n, 1)
			if _, err := n.fs.Stat("log/next.tmp"); err == nil {
				return
			}
		}
		t.Error("no segment was preallocated in 1000 entries")
	})
}

func TestWithoutQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, Limits{})
		defer g.close()
		old := g.leader()
		g.net.Isolate(old.id, true)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if _, err := old.Propose(ctx, []byte("1000")); !errors.Is(err, ErrUnknown) {
			t.Errorf("a proposal accepted by a leader without quorum: %v", err)
		}
		ctx2, cancel2 := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel2()
		if _, err := old.Propose(ctx2, []byte("2000")); !errors.Is(err, ErrNoLeader) ||
			errors.Is(err, ErrUnknown) {
			t.Errorf("a proposal when no leader is known: %v", err)
		}
		ctx3, cancel3 := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel3()
		if _, err := old.Read(ctx3); !errors.Is(err, ErrNoLeader) {
			t.Errorf("a read without a quorum: %v", err)
		}
		if got := add(t, g.leader(old.id), 1); got != 1 {
			t.Errorf("sum at the majority is %d", got)
		}
		// The member does not retry the request with an unknown outcome, whose caller is gone. The
		// rejected one was never proposed.
		g.net.Isolate(old.id, false)
		for old.Leadership().Leader == 0 {
			time.Sleep(time.Second)
		}
		if got := add(t, old, 1); got != 2 {
			t.Errorf("sum is %d, want 1 + 1", got)
		}
	})
}

// Repeated crashes under load lose no acknowledged command and apply none twice.
func TestCrashes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, Limits{LogKeepBytes: 1, LogFlushBytes: 16 << 10, SegmentBytes: 8 << 10})
		defer g.close()
		acked, unknown := 0, 0
		for round := range 12 {
			victim := g.nodes[round%3]
			for i := range 20 {
				n := g.nodes[(round+1+i%2)%3]
				ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
				_, err := n.Propose(ctx, []byte("1"))
				cancel()
				switch {
				case err == nil:
					acked++
				case errors.Is(err, ErrUnknown):
					unknown++
				}
				if i == 10 {
					// Isolate the member first, because a crashed member could not have sent
					// anything after the clone was taken.
					g.net.Isolate(victim.id, true)
					clone := victim.fs.CrashClone(vfs.CrashCloneCfg{})
					if err := victim.Close(); err != nil {
						t.Fatal(err)
					}
					victim.fs = clone
				}
			}
			g.start(victim)
			g.net.Isolate(victim.id, false)
		}
		n := g.leader()
		if _, err := n.Read(t.Context()); err != nil {
			t.Fatal(err)
		}
		got := add(t, n, 0)
		if got < acked || got > acked+unknown {
			t.Errorf("the sum is %d; %d were acknowledged and %d unknown", got, acked, unknown)
		}
	})
}

// A member that was down while the log was truncated receives a snapshot.
func TestLaggingMemberReceivesSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, Limits{LogKeepBytes: 1, LogFlushBytes: 8 << 10, SegmentBytes: 4 << 10})
		defer g.close()
		leader := g.leader()
		away := g.nodes[leader.id%3]
		if err := away.Close(); err != nil {
			t.Fatal(err)
		}
		for range 500 {
			add(t, leader, 1)
			synctest.Wait() // the log is truncated only after a background flush
		}
		if first, _ := leader.log.FirstIndex(); first < 100 {
			t.Fatalf("the log still begins at %d", first)
		}
		g.start(away)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := away.Read(ctx); err != nil {
			t.Fatal(err)
		}
		if got := add(t, away, 1); got != 501 {
			t.Errorf("sum is %d", got)
		}
		if s := away.log.Snapshot(); s.Index < 100 {
			t.Errorf("the log's snapshot is at index %d: no snapshot was received", s.Index)
		}
	})
}

// TestFollowersStayActive checks that responsive followers are always reported as active, and a
// partitioned one is not. Raft's RecentActive is reset every election timeout, which would briefly
// leave no transfer target and let the leader truncate entries that a follower needs.
func TestFollowersStayActive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, Limits{})
		defer g.close()
		leader := g.leader()
		active := func() (ids []MemberID) {
			all, err := leader.Progress(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			for _, p := range all {
				if p.Active {
					ids = append(ids, p.Member)
				}
			}
			return ids
		}
		time.Sleep(time.Second)
		for range 500 {
			if got := active(); len(got) != 3 {
				t.Fatalf("only %v are active", got)
			}
			time.Sleep(10 * time.Millisecond)
		}
		away := leader.id%3 + 1
		g.net.Isolate(away, true)
		// Sleep for longer than an election timeout.
		time.Sleep(1500 * time.Millisecond)
		if got := active(); len(got) != 2 || contains(got, away) {
			t.Errorf("%v are active, and %d is partitioned", got, away)
		}
		g.net.Isolate(away, false)
	})
}

// TestCatchUpRespectsInflightBytes checks that a lagging follower is sent at most
// core.DefaultInflightBytes at once, so that it does not monopolize the leader.
func TestCatchUpRespectsInflightBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, Limits{})
		defer g.close()
		leader := g.leader()
		away := g.nodes[leader.id%3]
		g.net.Isolate(away.id, true)
		time.Sleep(2 * time.Second) // until the leader considers it inactive
		one := bytes.Repeat([]byte("0"), 1<<20)
		one[len(one)-1] = '1'
		const commands = 2 * core.DefaultInflightBytes >> 20
		for range commands {
			if _, err := leader.Propose(t.Context(), one); err != nil {
				t.Fatal(err)
			}
		}
		g.maxSend.Store(0)
		g.net.Isolate(away.id, false)
		if _, err := away.Read(t.Context()); err != nil {
			t.Fatal(err)
		}
		if most := g.maxSend.Load(); most < 2<<20 || most > core.DefaultInflightBytes+2<<20 ||
			away.state.Sum != commands {
			t.Errorf("largest send was %d bytes, and %d commands were applied", most,
				away.state.Sum)
		}
	})
}

func TestTransferLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, Limits{})
		defer g.close()
		old := g.leader()
		to := old.id%3 + 1
		if err := old.TransferLeadership(t.Context(), to); err != nil {
			t.Fatal(err)
		}
		if got := g.leader(old.id); got.id != to {
			t.Errorf("the leader is %d, want %d", got.id, to)
		}
		if err := g.nodes[to-1].TransferLeadership(t.Context(), 0); err != nil {
			t.Fatal(err)
		}
		g.leader(to)
		add(t, old, 1)
	})
}

// A leadership transfer is retried if the target does not receive the request.
func TestTransferIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, Limits{})
		defer g.close()
		old := g.leader()
		to := old.id%3 + 1
		add(t, old, 1)
		synctest.Wait()
		g.net.SetFaults(old.id, to, transport.Faults{Cut: true})
		time.AfterFunc(old.electionTimeout()/2, func() {
			g.net.SetFaults(old.id, to, transport.Faults{})
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := old.TransferLeadership(ctx, to); err != nil {
			t.Error(err)
		}
	})
}

func TestTransferToAnUnreachableMemberDelaysNoWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, Limits{})
		defer g.close()
		old := g.leader()
		away := g.nodes[old.id%3]
		if err := away.Close(); err != nil {
			t.Fatal(err)
		}
		old.PeerUnreachable(away.id)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		result := make(chan error, 1)
		go func() { result <- old.TransferLeadership(ctx, away.id) }()
		synctest.Wait()
		began := time.Now()
		if add(t, old, 1); time.Since(began) >= old.electionTimeout()/2 {
			t.Errorf("a write took %v", time.Since(began))
		}
		g.start(away)
		if err := <-result; err != nil {
			t.Errorf("after the member has returned: %v", err)
		}
	})
}

// TestLeaderWithStalledDisk checks that leadership moves away from a stalled disk, and that the old
// leader recovers.
func TestLeaderWithStalledDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, Limits{})
		defer g.close()
		old := g.leader()
		add(t, old, 1)
		still := make(chan struct{})
		goOn := sync.OnceFunc(func() { close(still) })
		defer goOn()
		old.stall.Store(&still)
		if _, err := old.Submit([]byte("2")); err != nil {
			t.Fatal(err)
		}
		next := g.leader(old.id)
		add(t, next, 3)
		goOn()
		if got := add(t, old, 4); got < 8 {
			t.Errorf("the sum is %d", got)
		}
	})
}

// TestCanceledLoopCalls abandons calls that the loop completes later. It relies on the race
// detector to find late writes to the results.
func TestCanceledLoopCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, Limits{})
		defer g.close()
		leader := g.leader()
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		for range 20 {
			if all, err := leader.Progress(ctx); err != nil && all != nil {
				t.Errorf("%v, and %v", all, err)
			}
			_ = leader.requestTransfer(ctx, 0) // its result depends on which case a select takes
		}
	})
}

func TestLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, Limits{
			CommandBytes: 10, QueuedCommands: 5, WaitingReads: 3, BatchCommands: 2,
		})
		defer g.close()
		n := g.leader()
		if _, err := n.Propose(t.Context(), make([]byte, 11)); !errors.Is(err, ErrTooLarge) {
			t.Errorf("a command of 11 bytes: %v", err)
		}
		for _, other := range g.nodes {
			g.net.Isolate(other.id, true)
		}
		time.Sleep(time.Minute) // until there is no leader
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		refused := make(chan error, 20)
		for range 10 {
			wg.Go(func() {
				_, err := n.Propose(ctx, []byte("1"))
				refused <- err
			})
			wg.Go(func() {
				_, err := n.Read(ctx)
				refused <- err
			})
		}
		synctest.Wait()
		overloaded := 0
		for range 5 + 7 {
			if err := <-refused; errors.Is(err, ErrOverloaded) {
				overloaded++
			}
		}
		cancel()
		wg.Wait()
		if overloaded != 5+7 {
			t.Errorf("%d of 20 requests found the queues full, want 12", overloaded)
		}
		time.Sleep(2 * DefaultWaitTicks * DefaultTickInterval)
		if q := n.Status().Queued; q != 0 {
			t.Errorf("%d requests are still queued long after they were canceled", q)
		}
	})
}

// A disk failure stops the member, and later requests fail instead of hanging.
func TestBrokenDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, Limits{})
		n := g.leader()
		n.fail(fmt.Errorf("%w: sync: input/output error", ErrBroken))
		<-n.Done()
		if err := n.Err(); !errors.Is(err, ErrBroken) {
			t.Errorf("Err is %v", err)
		}
		if _, err := n.Propose(t.Context(), []byte("1")); !errors.Is(err, ErrStopped) {
			t.Errorf("a proposal at a stopped member: %v", err)
		}
		if _, err := n.Read(t.Context()); !errors.Is(err, ErrStopped) {
			t.Errorf("a read at a stopped member: %v", err)
		}
		for _, other := range g.nodes {
			_ = other.Close()
		}
	})
}

func TestMissingLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		state, err := InMemory(fs, "state", []MemberID{1}, &counter{})
		if err != nil {
			t.Fatal(err)
		}
		_, err = Open(Config{
			ID: 1, FS: fs, Dir: "log", StateMachine: state,
			Transport: transport.NewNetwork(1).Member(1),
		})
		if !errors.Is(err, ErrBroken) {
			t.Errorf("opened without a log: %v", err)
		}
	})
}
