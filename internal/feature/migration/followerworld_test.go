package migration

import (
	"container/heap"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"testing/cryptotest"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// This file simulates a cluster during a rolling migration. Kvorum members run the production core.
// Plain Raft nodes stand in for etcd and for members that have cut over. One seed determines a run.

// Times are in simulated milliseconds.
const (
	tickMillis    = 100
	simTicks      = 10
	timeoutMillis = simTicks * tickMillis
)

type event struct {
	at, seq int
	run     func()
}

type eventQueue []event

func (q eventQueue) Len() int      { return len(q) }
func (q eventQueue) Swap(i, j int) { q[i], q[j] = q[j], q[i] }
func (q *eventQueue) Push(e any)   { *q = append(*q, e.(event)) }

func (q eventQueue) Less(i, j int) bool {
	return q[i].at < q[j].at || q[i].at == q[j].at && q[i].seq < q[j].seq
}

func (q *eventQueue) Pop() any {
	e := (*q)[len(*q)-1]
	*q = (*q)[:len(*q)-1]
	return e
}

// simDisk is a member's log and hard state. Copies share entries, which are never overwritten.
type simDisk struct {
	hard    *raftpb.HardState
	base    group.Position
	entries []*raftpb.Entry
}

func (d *simDisk) FirstIndex() (uint64, error) { return uint64(d.base.Index) + 1, nil }
func (d *simDisk) LastIndex() (uint64, error)  { return d.last(), nil }

func (d *simDisk) last() uint64 { return uint64(d.base.Index) + uint64(len(d.entries)) }

func (d *simDisk) Term(i uint64) (uint64, error) {
	switch base := uint64(d.base.Index); {
	case i < base:
		return 0, raft.ErrCompacted
	case i == base:
		return uint64(d.base.Term), nil
	case i > d.last():
		return 0, raft.ErrUnavailable
	default:
		return d.entries[i-base-1].GetTerm(), nil
	}
}

func (d *simDisk) Entries(lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	first := uint64(d.base.Index) + 1
	if lo < first {
		return nil, raft.ErrCompacted
	}
	if maxBytes == 0 { // entries are too small to reach any other limit
		hi = min(hi, lo+1)
	}
	return slices.Clip(d.entries[lo-first : hi-first]), nil
}

// node is a simulated member.
type node struct {
	id   group.MemberID
	kind PeerKind
	up   bool
	boot int // increases whenever the process or its protocol changes
	side int // of a partition
	// proxied is set if the test of Kvorum's protocol does not reach the member.
	proxied bool
	// live includes unsynced writes, and durable does not.
	live, durable simDisk
	applied       group.Index

	core   *followerCore // if kind is Kvorum
	jobsAt int           // when the queued jobs will be done
	raw    *raft.RawNode // otherwise
}

// write is a client's request through a Kvorum member that has not cut over.
type write struct {
	*Proposal
	node *node
}

type world struct {
	t        *testing.T
	seed     uint64
	rng      *rand.Rand
	now, seq int
	queue    eventQueue
	nodes    []*node
	// hold makes all Kvorum members hold the cutover. stormy enables lost and late messages.
	hold, stormy bool

	// history holds the committed entries, and positions the position after each, by index.
	history   []*raftpb.Entry
	positions []group.Position
	indexOf   map[string]int // of each applied value
	leaders   map[uint64]group.MemberID
	writes    []write
	values    int
	// pause is the longest time without an applied value since resetPause.
	appliedAt, pause int
	counts           map[string]int // of the events that a set of seeds must cover
}

// newWorld starts a cluster of etcd members. The learners have the highest IDs.
func newWorld(t *testing.T, seed uint64, voters, learners int) *world {
	cryptotest.SetGlobalRandom(t, seed) // for Raft's election timeouts
	w := &world{
		t: t, seed: seed, rng: rand.New(rand.NewPCG(seed, 0)), history: make([]*raftpb.Entry, 2),
		indexOf: map[string]int{}, leaders: map[uint64]group.MemberID{}, counts: map[string]int{},
	}
	first := group.Position{Index: 1, Term: 1}
	for i := range voters + learners {
		ids := &first.Config.Voters
		if i >= voters {
			ids = &first.Config.Learners
		}
		*ids = append(*ids, group.MemberID(i+1))
	}
	w.positions = []group.Position{{}, first}
	for _, id := range first.Config.Members() {
		n := &node{id: id, applied: 1, live: simDisk{hard: new(raftpb.HardState), base: first}}
		n.durable, w.nodes = n.live, append(w.nodes, n)
		w.start(n, Etcd)
	}
	w.every(nil, 60, w.request)
	return w
}

func (w *world) failf(format string, args ...any) {
	w.t.Helper()
	w.t.Fatalf("seed %d at %d ms: %s", w.seed, w.now, fmt.Sprintf(format, args...))
}

// after schedules f. If n is not nil, f is dropped when n restarts, and n is driven afterward.
func (w *world) after(n *node, delay int, f func()) {
	run := f
	if n != nil {
		boot := n.boot
		run = func() {
			if n.boot == boot {
				f()
				w.drive(n)
			}
		}
	}
	w.seq++
	heap.Push(&w.queue, event{w.now + delay, w.seq, run})
}

func (w *world) every(n *node, interval int, f func()) {
	var repeat func()
	repeat = func() {
		w.after(n, interval, repeat)
		f()
	}
	w.after(n, 1+w.rng.IntN(interval), repeat)
}

func (w *world) run(millis int) {
	end := w.now + millis
	for w.queue[0].at <= end {
		e := heap.Pop(&w.queue).(event)
		w.now = e.at
		e.run()
	}
	w.now, w.pause = end, max(w.pause, end-w.appliedAt)
}

// await runs until done returns true.
func (w *world) await(what string, millis int, done func() bool) {
	w.t.Helper()
	for end := w.now + millis; !done(); w.run(50) {
		if w.now > end {
			state := ""
			for _, n := range w.nodes {
				state += fmt.Sprintf("\n%d: kind %d, up %v, applied %d, last %d, %v", n.id, n.kind,
					n.up, n.applied, n.live.last(), n.raft().BasicStatus())
			}
			w.failf("timed out waiting for %s%s", what, state)
		}
	}
}

func (w *world) resetPause() { w.appliedAt, w.pause = w.now, 0 }

func (n *node) raft() *raft.RawNode {
	if n.kind == Kvorum {
		return n.core.node
	}
	return n.raw
}

// leader returns the running leader with the highest term, or nil.
func (w *world) leader() (best *node) {
	for _, n := range w.nodes {
		if s := n.raft().BasicStatus(); n.up && s.RaftState == raft.StateLeader &&
			(best == nil || s.GetTerm() > best.raft().BasicStatus().GetTerm()) {
			best = n
		}
	}
	return best
}

func (w *world) count(kind PeerKind) (count int) {
	for _, n := range w.nodes {
		if n.kind == kind {
			count++
		}
	}
	return count
}

// plainStorage implements raft.Storage for a plain node.
type plainStorage struct {
	*simDisk
	w *world
	n *node
}

func (s plainStorage) view() storage {
	return storage{core: &followerCore{coreConfig: coreConfig{
		hard: s.hard, applied: s.w.positions[s.n.applied],
	}}}
}

func (s plainStorage) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	return s.view().InitialState()
}

func (s plainStorage) Snapshot() (*raftpb.Snapshot, error) { return s.view().Snapshot() }

// start runs a process on a stopped member. A member that has cut over stays native.
func (w *world) start(n *node, kind PeerKind) {
	if n.kind != Native {
		n.kind = kind
	}
	n.up, n.boot = true, n.boot+1
	var err error
	if n.kind != Kvorum {
		n.raw, err = raft.NewRawNode(&raft.Config{
			ID: uint64(n.id), ElectionTick: simTicks, HeartbeatTick: 1, MaxInflightMsgs: 256,
			Storage: plainStorage{&n.live, w, n}, Applied: uint64(n.applied),
			MaxSizePerMsg: 1 << 20,
			CheckQuorum:   true, PreVote: n.kind == Native || !w.stormy || w.seed%4 != 0,
			Logger: raftLogger{&raft.DefaultLogger{
				Logger: slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug),
			}},
		})
		w.every(n, tickMillis, n.raw.Tick)
	} else {
		n.core, err = newCore(coreConfig{
			id: n.id, log: &n.live, hard: n.live.hard, applied: w.positions[n.applied],
			electionTicks: simTicks, waitTicks: 7 * simTicks, hold: w.hold,
			firstReadID: uint64(n.id)<<idBits | w.rng.Uint64N(1<<40) + 1,
			logger:      slog.New(slog.DiscardHandler),
		})
		w.every(n, tickMillis, func() {
			if n.core.tick(); n.core.leader() == 0 || n.core.ticks%n.core.fraction(2) == 0 {
				w.probe(n)
			}
			if o := &n.core.cutover; !o.prepared && w.rng.IntN(2) == 0 {
				o.prepared = o.isNear(n.core)
			}
		})
	}
	if err != nil {
		w.failf("failed to start member %d: %v", n.id, err)
	}
}

// stop ends a member's process. A power cut also loses unsynced writes, and closes no connection.
func (w *world) stop(n *node, powerCut bool) {
	n.up, n.boot = false, n.boot+1
	if powerCut {
		n.live = n.durable
		n.live.entries = slices.Clip(n.live.entries)
	}
	// The state machine restarts from any point that the log covers.
	if base := n.live.base.Index; n.applied <= base {
		n.applied = base
	} else {
		n.applied = base + w.randomIndex(min(n.applied, group.Index(n.live.last()))-base)
	}
	for _, peer := range w.nodes {
		if !powerCut && peer.up && peer.kind == Kvorum && peer.side == n.side {
			w.after(peer, 2, func() { peer.core.disconnected(n.id) })
		}
	}
}

func (w *world) randomIndex(limit group.Index) group.Index {
	return group.Index(w.rng.Uint64N(uint64(limit) + 1))
}

// shutDown stops a member as etcd does on SIGTERM: a leader first transfers leadership.
func (w *world) shutDown(n *node) {
	voters := w.positions[n.applied].Config.Voters
	if to := voters[w.rng.IntN(len(voters))]; w.leader() == n && to != n.id {
		n.raft().TransferLeader(uint64(to))
		w.drive(n)
		w.run(tickMillis)
	}
	if n.up {
		w.stop(n, false)
	}
}

func (w *world) probe(n *node) {
	for _, peer := range w.nodes {
		if kind := peer.kind; peer != n && peer.up && peer.side == n.side {
			hold := kind == Kvorum && peer.core.hold
			w.after(n, w.delay(), func() {
				n.core.probed(peer.id, kind, hold)
				n.core.testedNative(peer.id, kind == Kvorum && !peer.proxied)
			})
		}
	}
}

func (w *world) delay() int {
	if w.stormy && w.rng.IntN(50) == 0 {
		return w.rng.IntN(3 * timeoutMillis)
	}
	return 1 + w.rng.IntN(4)
}

// send delivers messages to the members that use the same protocol.
func (w *world) send(from *node, messages []*raftpb.Message) {
	native := from.kind == Native
	for _, m := range messages {
		w.checkDurable(from, m)
		m, to := proto.CloneOf(m), w.nodes[m.GetTo()-1]
		if m.GetType() == raftpb.MsgSnap {
			w.after(from, 50, func() {
				from.raft().ReportSnapshot(uint64(to.id), raft.SnapshotFinish)
			})
		}
		if from.side != to.side || w.stormy && w.rng.IntN(50) == 0 {
			continue
		}
		w.after(nil, w.delay(), func() {
			switch {
			case !to.up || native != (to.kind == Native):
				return
			case to.kind == Kvorum:
				to.core.receive(m)
			default:
				_ = to.raw.Step(m)
			}
			w.drive(to)
		})
	}
}

// checkDurable checks invariant R40.
func (w *world) checkDurable(n *node, m *raftpb.Message) {
	hard := n.durable.hard
	switch kind := m.GetType(); {
	case m.GetReject() || hard.GetTerm() > m.GetTerm():
	case kind == raftpb.MsgAppResp && m.GetIndex() > n.durable.last(),
		kind == raftpb.MsgVoteResp &&
			(hard.GetVote() != m.GetTo() || hard.GetTerm() != m.GetTerm()),
		kind == raftpb.MsgVote && hard.GetTerm() != m.GetTerm():
		w.failf("member %d sent %v before it had synced", n.id, m)
	}
}

func (w *world) persist(n *node, out *output) {
	d := &n.live
	if out.snapshot != nil {
		d.base, d.entries = w.positions[out.snapshot.GetMetadata().GetIndex()], nil
	}
	if len(out.entries) > 0 {
		kept := out.entries[0].GetIndex() - uint64(d.base.Index) - 1
		if kept < uint64(len(d.entries)) {
			d.entries = slices.Clone(d.entries[:kept])
		}
		d.entries = append(d.entries, out.entries...)
	}
	if out.hard != nil {
		d.hard = out.hard
	}
	if out.sync {
		n.durable = *d
	}
}

// compact discards the applied entries, so that a lagging member needs a snapshot.
func (w *world) compact(n *node) {
	if d := &n.live; n.applied > d.base.Index {
		d.entries, d.base = d.entries[n.applied-d.base.Index:], w.positions[n.applied]
		n.durable = *d
	}
}

// drive performs a member's pending work.
func (w *world) drive(n *node) {
	if !n.up {
		return
	}
	if n.kind == Kvorum {
		w.driveCore(n)
	} else {
		w.drivePlain(n)
	}
	if s := n.raft().BasicStatus(); s.RaftState == raft.StateLeader {
		if other, ok := w.leaders[s.GetTerm()]; ok && other != n.id {
			w.failf("members %d and %d both lead term %d", other, n.id, s.GetTerm())
		}
		w.leaders[s.GetTerm()] = n.id
	}
}

func (w *world) drivePlain(n *node) {
	for n.raw.HasReady() {
		rd := n.raw.Ready()
		out := &output{entries: rd.Entries, sync: rd.MustSync}
		if !raft.IsEmptyHardState(rd.HardState) {
			out.hard = rd.HardState
		}
		j := job{entries: rd.CommittedEntries}
		if !raft.IsEmptySnap(rd.Snapshot) {
			out.snapshot, out.sync = rd.Snapshot, true
			j.snapshot = group.Index(rd.Snapshot.GetMetadata().GetIndex())
		}
		w.persist(n, out)
		w.send(n, rd.Messages)
		for _, c := range w.execute(n, j).changes {
			n.raw.ApplyConfChange(c.change)
		}
		n.raw.Advance(rd)
	}
}

func (w *world) driveCore(n *node) {
	c := n.core
	for out := c.ready(); out != nil; out = c.ready() {
		w.persist(n, out)
		if w.stormy && len(out.messages) > 0 && w.rng.IntN(5000) == 0 {
			w.stop(n, true)
			return
		}
		w.send(n, out.messages)
		for _, j := range out.jobs {
			if j.snapshot != 0 {
				w.counts["snapshot"]++
			}
			n.jobsAt = max(n.jobsAt, w.now+w.delay()/4)
			w.after(n, n.jobsAt-w.now, func() {
				if err := c.jobDone(w.execute(n, j)); err != nil {
					w.failf("member %d: %v", n.id, err)
				}
			})
		}
		c.advance(out)
	}
	if c.cutover.due(c) {
		w.cutOver(n)
	}
}

// cutOver converts a member, which may crash before the conversion takes effect.
func (w *world) cutOver(n *node) {
	c := n.core
	switch {
	case c.hold:
		w.failf("member %d cut over despite the hold", n.id)
	case c.cutover.first:
		w.counts["cutover by the caretaker"]++
	case c.cutover.sealed != 0:
		w.counts["cutover on notice"]++
	default:
		w.counts["cutover after a peer"]++
	}
	if w.stormy && w.rng.IntN(4) == 0 {
		w.stop(n, w.rng.IntN(2) == 0)
		return
	}
	c.stop(ErrCutOver)
	plan := c.campaignPlan()
	w.compact(n)
	n.durable, n.kind, n.raw, n.up, n.boot = n.live, Native, c.node, false, n.boot+1
	w.after(n, 20+w.rng.IntN(100), func() {
		w.start(n, Native)
		campaign := func() {
			s := n.raw.BasicStatus()
			if plan.isDue(group.Term(s.GetTerm())) && s.Lead == raft.None {
				_ = n.raw.Campaign()
			}
		}
		for tick := range electTimeouts * simTicks {
			w.after(n, tick*tickMillis, campaign)
		}
	})
}

// execute runs a job, and checks that all members apply the same entries and no value twice.
func (w *world) execute(n *node, j job) jobResult {
	r := jobResult{job: j}
	n.applied = max(n.applied, j.snapshot)
	for _, e := range j.entries {
		if n.applied++; uint64(n.applied) != e.GetIndex() {
			w.failf("member %d applies entry %d after entry %d", n.id, e.GetIndex(), n.applied-1)
		}
		if int(n.applied) == len(w.history) {
			w.commit(e)
		}
		if want := w.history[n.applied]; want.GetTerm() != e.GetTerm() ||
			string(want.GetData()) != string(e.GetData()) {
			w.failf("member %d applies %v, but another one has applied %v", n.id, e, want)
		}
		if e.GetType() == raftpb.EntryConfChange {
			change := new(raftpb.ConfChange)
			_ = proto.Unmarshal(e.GetData(), change)
			r.changes = append(r.changes, appliedChange{n.applied, change})
		} else if id, err := strconv.ParseUint(string(e.GetData()), 10, 64); err == nil {
			r.outcomes = append(r.outcomes, outcome{id, e.GetData(), nil})
		}
	}
	r.position = w.positions[n.applied]
	return r
}

func (w *world) commit(e *raftpb.Entry) {
	pos := w.positions[len(w.positions)-1]
	pos.Index, pos.Term = group.Index(e.GetIndex()), group.Term(e.GetTerm())
	if value := string(e.GetData()); e.GetType() == raftpb.EntryConfChange {
		pos.Config = group.Configuration{Voters: pos.Config.Members()} // see promote
		w.counts["promotion"]++
	} else if value != "" {
		if before, ok := w.indexOf[value]; ok {
			w.failf("value %s was applied at entries %d and %d", value, before, pos.Index)
		}
		w.indexOf[value] = int(pos.Index)
		w.pause, w.appliedAt = max(w.pause, w.now-w.appliedAt), w.now
	}
	w.history, w.positions = append(w.history, e), append(w.positions, pos)
}

// promote proposes to make the last member a voter.
func (w *world) promote(n *node) {
	_ = n.raft().ProposeConfChange(&raftpb.ConfChange{
		Type: raftpb.ConfChangeAddNode.Enum(), NodeId: new(uint64(len(w.nodes))),
	})
	w.drive(n)
}

// request sends a write, and on Kvorum also a read, to a random member.
func (w *world) request() {
	n := w.nodes[w.rng.IntN(len(w.nodes))]
	if !n.up {
		return
	}
	defer w.drive(n)
	w.values++
	value := fmt.Append(nil, w.values)
	if n.kind != Kvorum {
		_ = n.raw.Propose(value)
		return
	}
	p := &Proposal{
		id: uint64(w.values), data: value, done: make(chan struct{}),
		leaderless: func() bool { return false }, release: func() {},
	}
	w.writes = append(w.writes, write{p, n})
	n.core.propose(p)
	newest := group.Index(len(w.history) - 1)
	n.core.read(func(index group.Index, err error) {
		if err == nil && (index < newest || n.applied < index) {
			w.failf("stale read at member %d: index %d, but %d was applied before", n.id,
				index, newest)
		} else if err == nil {
			w.counts["read"]++
		}
	})
}

// checkWrites checks the reported outcomes against the history (invariant R41), and returns the
// number of unknown ones.
func (w *world) checkWrites() (unknown int) {
	for _, p := range w.writes {
		_, applied := w.indexOf[string(p.data)]
		switch {
		case !p.finished:
		case errors.Is(p.err, replica.ErrUnknown):
			unknown++
		case applied != (p.err == nil):
			w.failf("write %s at member %d: applied %v, but error %v", p.data, p.node.id, applied,
				p.err)
		}
	}
	return unknown
}

// awaitProgress waits until every running member has applied a new entry.
func (w *world) awaitProgress() {
	w.t.Helper()
	target := group.Index(len(w.history))
	w.await("progress on all members", 30*timeoutMillis, func() bool {
		return !slices.ContainsFunc(w.nodes, func(n *node) bool {
			return n.up && n.applied < target
		})
	})
}

// replace restarts a member with other software, and waits until it has caught up.
func (w *world) replace(n *node, kind PeerKind) {
	w.t.Helper()
	w.shutDown(n)
	w.run(w.rng.IntN(3 * timeoutMillis))
	w.start(n, kind)
	w.awaitProgress()
}
