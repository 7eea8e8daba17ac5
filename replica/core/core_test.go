package core

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// TestScenarios runs the data-driven scenarios in testdata, which step members manually. The
// commands are implemented by the cmd methods below.
func TestScenarios(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		w := &world{t: t}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			w.t, w.out = t, strings.Builder{}
			run, ok := map[string]func(*datadriven.TestData){
				"members": w.cmdMembers, "tick": w.cmdTick, "elect": w.cmdElect,
				"propose": w.cmdPropose, "read": w.cmdRead,
				"settle": w.cmdSettle, "drop": w.cmdDrop, "restart": w.cmdRestart,
				"log-only": w.cmdLogOnly, "status": w.cmdStatus,
				"state": w.cmdState, "duplicate": w.cmdDuplicate, "transfer": w.cmdTransfer,
				"reconfigure": w.cmdReconfigure, "duplicate-change": w.cmdDuplicateChange,
				"forget": w.cmdForget, "config": w.cmdConfig,
				"join": w.cmdJoin, "step-until-joint": w.cmdStepUntilJoint, "wipe": w.cmdWipe,
				"witness": w.cmdWitness, "witness-status": w.cmdWitnessStatus,
			}[d.Cmd]
			if !ok {
				d.Fatalf(t, "unknown command")
			}
			run(d)
			return w.out.String()
		})
	})
}

// zeros replaces the random source so that every election timeout is the minimum and scenarios are
// deterministic.
type zeros struct{}

func (zeros) Read(b []byte) (int, error) { clear(b); return len(b), nil }

func TestMain(m *testing.M) {
	assert.Enable()
	rand.Reader = zeros{}
	m.Run()
}

// world holds a few members with their pending messages, appends and applies.
type world struct {
	t       *testing.T
	out     strings.Builder
	members []*member
	cut     map[group.MemberID]bool
	witness witnessStore
}

type member struct {
	id      group.MemberID
	fs      *vfs.MemFS
	log     *raftlog.Log
	core    *Core
	writer  *LogWriter
	applier *Applier
	state   *words
	limits  Limits // takes effect at the next start

	broken  error // first error from the core
	inbox   []*raftpb.Message
	appends []Append
	applies []Apply
	calls   []WitnessCall
	reads   uint64
	answers []ReadIndex
}

// words is a state machine that records its commands.
type words struct {
	pos    group.Position
	list   []string
	staged *words
	writes int
}

func (s *words) Position() group.Position { return s.pos }
func (s *words) Apply(entries []group.Entry, pos group.Position) error {
	for i := range entries {
		if entries[i].Config != nil && entries[i].Local {
			entries[i].Results = append(entries[i].Results, "made")
		}
		for _, c := range entries[i].Commands {
			s.list = append(s.list, string(c))
			if entries[i].Local {
				entries[i].Results = append(entries[i].Results, len(s.list))
			}
		}
	}
	s.pos = pos
	s.writes++
	return nil
}
func (s *words) CheckConfig(c *group.ConfigChange) error {
	if why := string(c.Change.Context); strings.HasPrefix(why, "refuse") {
		return errors.New(why)
	}
	return nil
}
func (s *words) DurableIndex() group.Index             { return s.pos.Index }
func (s *words) Flush() error                          { return nil }
func (s *words) View() (group.View, error)             { return nil, errors.New("not implemented") }
func (s *words) Stage(group.Position, io.Reader) error { return errors.New("not implemented") }
func (s *words) Install(pos group.Position) error {
	if s.staged == nil || s.staged.pos.Index != pos.Index {
		return group.ErrNotStaged
	}
	*s = *s.staged
	return nil
}
func (s *words) Close() error { return nil }

func (w *world) printf(format string, args ...any) { fmt.Fprintf(&w.out, format+"\n", args...) }

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) member(d *datadriven.TestData) *member {
	var n int
	d.ScanArgs(w.t, "at", &n)
	return w.members[n-1]
}

func (w *world) cmdMembers(d *datadriven.TestData) {
	var n int
	d.ScanArgs(w.t, "n", &n)
	if d.HasArg("witness") {
		w.witness.record = record{Witness: testWitness, Sequence: 1}
	}
	w.start(n)
}

// newWorld returns n freshly started members.
func newWorld(t *testing.T, n int) *world {
	w := &world{t: t}
	w.start(n)
	return w
}

func (w *world) start(n int) {
	w.cut = make(map[group.MemberID]bool)
	var voters []group.MemberID
	for i := range n {
		voters = append(voters, group.MemberID(i+1))
	}
	for _, id := range voters {
		w.add(id, group.Position{
			Index: 1, Term: 1, ConfigIndex: 1,
			Config: group.Configuration{Voters: voters, Witness: w.witness.record.Witness},
		})
	}
}

func (w *world) add(id group.MemberID, pos group.Position) {
	m := &member{id: id, fs: vfs.NewMem(), state: &words{pos: pos}}
	log, err := raftlog.Create(m.options(), raftlog.Snapshot{Index: pos.Index, Term: pos.Term})
	w.must(err)
	m.log = log
	w.must(m.start())
	w.members = append(w.members, m)
}

// cmdJoin starts a member without state, using the next ID.
func (w *world) cmdJoin(*datadriven.TestData) {
	w.add(group.MemberID(len(w.members)+1), group.Position{})
}

func (m *member) options() raftlog.Options {
	return raftlog.Options{
		FS: m.fs, Dir: "log", Identity: raftlog.Identity{Cluster: 1, Member: m.id},
		SegmentSizeBytes: 1 << 16,
		Logger:           slog.New(slog.DiscardHandler),
	}
}

func (m *member) start() (err error) {
	if m.applier, err = NewApplier(m.id, m.log, m.state); err != nil {
		return err
	}
	m.writer = NewLogWriter(m.log, m.applier)
	m.core, err = New(Config{
		ID: m.id, Log: m.log, Position: m.applier.Position(), CurrentPosition: m.applier.Position,
		ElectionTicks: 10, HeartbeatTicks: 1, Logger: slog.New(slog.DiscardHandler),
		Limits: m.limits,
	})
	return err
}

// step passes events to a member's core and queues the effects.
func (w *world) step(m *member, events ...Event) {
	fx, err := m.core.Step(events...)
	if err != nil && m.broken == nil {
		m.broken = err
		w.printf("%d: stops: %v", m.id, err)
	}
	m.appends = append(m.appends, fx.Appends...)
	m.applies = append(m.applies, fx.Applies...)
	m.answers = append(m.answers, fx.Reads...)
	m.calls = append(m.calls, fx.WitnessCalls...)
	w.send(m, fx.Messages)
}

// send delivers messages, serializing them as the network would.
func (w *world) send(from *member, messages []*raftpb.Message) {
	for _, msg := range messages {
		to := group.MemberID(msg.GetTo())
		if w.cut[from.id] || w.cut[to] {
			continue
		}
		b, err := proto.Marshal(msg)
		w.must(err)
		copied := &raftpb.Message{}
		w.must(proto.Unmarshal(b, copied))
		w.must(CheckMessage(copied, from.id, to))
		if int(to) > len(w.members) {
			continue
		}
		if copied.GetType() == raftpb.MsgSnap {
			w.sendSnapshot(from, w.members[to-1], copied)
		}
		w.members[to-1].inbox = append(w.members[to-1].inbox, copied)
	}
}

// cmdWipe restarts a member with an empty disk.
func (w *world) cmdWipe(d *datadriven.TestData) {
	m := w.member(d)
	w.must(m.log.Close())
	*m = member{id: m.id, fs: vfs.NewMem(), state: &words{}}
	log, err := raftlog.Create(m.options(), raftlog.Snapshot{})
	w.must(err)
	m.log = log
	w.must(m.start())
}

// sendSnapshot stages a copy of the sender's state on the receiver.
func (w *world) sendSnapshot(from, to *member, msg *raftpb.Message) {
	pos := from.applier.Position()
	to.state.staged = &words{pos: pos, list: slices.Clone(from.state.list)}
	msg.Snapshot = &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
		Index: new(uint64(pos.Index)), Term: new(uint64(pos.Term)),
		ConfState: pos.Config.ConfState()}}
	fx, err := from.core.Step(SnapshotSent{Member: to.id, OK: true})
	w.must(err)
	if len(fx.Messages) > 0 {
		w.t.Fatalf("%d: unexpected messages after SnapshotSent: %v", from.id, fx.Messages)
	}
}

// writeLog performs m's pending appends.
func (w *world) writeLog(m *member) {
	appends := m.appends
	m.appends = nil
	done, remote, err := m.writer.Write(appends)
	w.must(err)
	w.send(m, remote)
	w.step(m, done)
}

func (w *world) apply(m *member) {
	applies := m.applies
	m.applies = nil
	out, err := m.applier.Apply(applies)
	w.must(err)
	for _, b := range out.Batches {
		w.printf("%d: batch %d answered %v", m.id, b.Seq, b.Results)
	}
	for _, c := range out.Changes {
		w.printf("%d: change %d answered %v, %v", m.id, c.Seq, c.Result, c.Err)
	}
	if out.Skipped > 0 {
		w.printf("%d: skipped %d", m.id, out.Skipped)
	}
	w.step(m, out.Applied)
}

// settle processes all pending work until none is left.
func (w *world) settle() {
	for busy := true; busy; {
		busy = false
		for _, m := range w.members {
			if len(m.inbox) > 0 {
				in := m.inbox
				m.inbox = nil
				w.step(m, Receive{Messages: in})
				busy = true
			}
			if len(m.appends) > 0 {
				w.writeLog(m)
				busy = true
			}
			if len(m.applies) > 0 {
				w.apply(m)
				busy = true
			}
			if len(m.calls) > 0 {
				w.callWitness(m)
				busy = true
			}
		}
	}
	for _, m := range w.members {
		for _, a := range m.answers {
			w.printf("%d: read %d at index %d", m.id, a.ID, a.Index)
		}
		m.answers = nil
	}
}

func (w *world) cmdSettle(*datadriven.TestData) { w.settle() }

func (w *world) cmdTick(d *datadriven.TestData) {
	var n int
	d.ScanArgs(w.t, "n", &n)
	ticking := w.members
	if d.HasArg("at") {
		ticking = []*member{w.member(d)}
	}
	for range n {
		for _, m := range ticking {
			w.step(m, Tick{})
		}
		w.settle()
	}
}

func (w *world) cmdElect(d *datadriven.TestData) {
	w.step(w.member(d), Campaign{})
	w.settle()
	w.cmdStatus(d)
}

// cmdTransfer requests a transfer, to any voter without "to". With "started", the target has
// already responded. With "exits", the target is then reported down.
func (w *world) cmdTransfer(d *datadriven.TestData) {
	var to uint64
	m := w.member(d)
	if d.MaybeScanArgs(w.t, "to", &to) {
		w.step(m, TransferLeadership{To: group.MemberID(to)})
	} else {
		w.step(m, TransferToAny{})
	}
	if d.HasArg("started") {
		w.step(m, Receive{Messages: []*raftpb.Message{{
			Type: raftpb.MsgHeartbeatResp.Enum(), From: &to, To: new(uint64(m.id)),
			Term: new(uint64(m.core.known.Term)),
		}}})
	}
	if d.HasArg("exits") {
		w.step(m, PeerDown{Member: group.MemberID(to)})
	}
	w.settle()
	w.cmdStatus(d)
}

func (w *world) cmdPropose(d *datadriven.TestData) {
	m := w.member(d)
	if !m.core.CanPropose() {
		w.printf("%d: cannot propose now", m.id)
		return
	}
	var commands [][]byte
	for line := range strings.Lines(d.Input) {
		commands = append(commands, []byte(strings.TrimSpace(line)))
	}
	w.step(m, Propose{Commands: commands})
}

func (w *world) cmdRead(d *datadriven.TestData) {
	m := w.member(d)
	m.reads++
	w.step(m, Read{ID: m.reads})
}

// cmdDuplicate delivers a delayed duplicate of a batch to the leader.
func (w *world) cmdDuplicate(d *datadriven.TestData) {
	m := w.member(d)
	var from, boot, seq uint64
	d.ScanArgs(w.t, "from", &from)
	d.ScanArgs(w.t, "boot", &boot)
	d.ScanArgs(w.t, "seq", &seq)
	b := group.Batch{
		Origin:   group.Origin{Member: group.MemberID(from), Boot: boot, Seq: seq},
		Commands: [][]byte{[]byte("again")},
	}
	w.step(m, Receive{
		Messages: []*raftpb.Message{
			{Type: raftpb.MsgProp.Enum(), From: new(from), To: new(uint64(m.id)),
				Entries: []*raftpb.Entry{{Data: b.Encode()}}},
		},
	})
	w.settle()
}

func change(w *world, d *datadriven.TestData) group.Reconfiguration {
	ids := func(key string) (out []group.MemberID) {
		arg, _ := d.Arg(key)
		for _, v := range arg.Vals {
			n, err := strconv.Atoi(v)
			w.must(err)
			out = append(out, group.MemberID(n))
		}
		return out
	}
	r := group.Reconfiguration{
		Add: ids("add"), Learn: ids("learn"), Remove: ids("remove"),
		Context: []byte(strings.TrimSpace(d.Input)),
	}
	var meant uint64
	if d.HasArg("if") {
		d.ScanArgs(w.t, "if", &meant)
	}
	r.If = group.Index(meant)
	return r
}

// cmdReconfigure proposes a configuration change. Its precondition is the "if" argument, or the
// member's current configuration by default.
func (w *world) cmdReconfigure(d *datadriven.TestData) {
	m := w.member(d)
	if !m.core.CanReconfigure() {
		w.printf("%d: cannot reconfigure now", m.id)
		return
	}
	r := change(w, d)
	if r.If == 0 {
		r.If = m.applier.Position().ConfigIndex
	}
	w.step(m, Reconfigure{Change: r})
}

// cmdDuplicateChange delivers a duplicate of a configuration change to the leader.
func (w *world) cmdDuplicateChange(d *datadriven.TestData) {
	m := w.member(d)
	var from, seq uint64
	d.ScanArgs(w.t, "from", &from)
	d.ScanArgs(w.t, "seq", &seq)
	c := group.ProposedChange{
		Origin:          group.Origin{Member: group.MemberID(from), Boot: 1, Seq: seq},
		Reconfiguration: change(w, d),
	}
	data, err := c.Encode()
	w.must(err)
	w.step(m, Receive{
		Messages: []*raftpb.Message{
			{Type: raftpb.MsgProp.Enum(), From: new(from), To: new(uint64(m.id)),
				Entries: []*raftpb.Entry{{Type: raftpb.EntryConfChangeV2.Enum(), Data: data}}},
		},
	})
	w.settle()
}

// cmdStepUntilJoint processes pending work until the given member has a joint configuration.
func (w *world) cmdStepUntilJoint(d *datadriven.TestData) {
	at := w.member(d)
	for range 100 {
		for _, m := range w.members {
			if in := m.inbox; len(in) > 0 {
				m.inbox = nil
				w.step(m, Receive{Messages: in})
			}
			if len(m.appends) > 0 {
				w.writeLog(m)
			}
			if len(m.applies) > 0 {
				w.apply(m)
			}
			if at.applier.Position().Config.IsJoint() {
				return
			}
		}
	}
	w.printf("not joint")
}

func (w *world) cmdForget(d *datadriven.TestData) {
	m := w.member(d)
	seq, sent := m.core.OwnChange()
	w.printf("%d: change %d sent %v", m.id, seq, sent)
	w.step(m, ForgetChange{Seq: seq})
}

func (w *world) cmdConfig(*datadriven.TestData) {
	for _, m := range w.members {
		p := m.applier.Position()
		w.printf("%d: entry %d voters %v learners %v outgoing %v next %v sessions %d", m.id,
			p.ConfigIndex, p.Config.Voters, p.Config.Learners,
			p.Config.VotersOutgoing, p.Config.LearnersNext, len(p.Sessions))
	}
}

// cmdDrop partitions the given members and drops their pending messages. Without arguments, it
// heals the network.
func (w *world) cmdDrop(d *datadriven.TestData) {
	clear(w.cut)
	for _, arg := range d.CmdArgs {
		n, err := strconv.Atoi(arg.Key)
		w.must(err)
		w.cut[group.MemberID(n)] = true
		w.members[n-1].inbox = nil
	}
}

// cmdLogOnly performs a member's pending appends and discards the resulting messages.
func (w *world) cmdLogOnly(d *datadriven.TestData) {
	m := w.member(d)
	_, _, err := m.writer.Write(m.appends)
	w.must(err)
	m.appends = nil
}

func (w *world) cmdRestart(d *datadriven.TestData) {
	m := w.member(d)
	w.must(m.log.Close())
	log, err := raftlog.Open(m.options())
	w.must(err)
	*m = member{id: m.id, fs: m.fs, log: log, state: m.state}
	if err := m.start(); err != nil {
		w.printf("%d: %v", m.id, err)
	}
}

func (w *world) cmdStatus(*datadriven.TestData) {
	for _, m := range w.members {
		s := m.core.Status()
		w.printf("%d: %s term %d leader %s committed %d applied %d", m.id, s.Role, s.Term, s.Leader,
			s.Committed, s.Applied)
	}
}

func (w *world) cmdState(*datadriven.TestData) {
	for _, m := range w.members {
		w.printf("%d: %s", m.id, strings.Join(m.state.list, " "))
	}
}

// TestLogMustAgreeWithTheState checks that a member rejects a log that is inconsistent with its
// state.
func TestLogMustAgreeWithTheState(t *testing.T) {
	open := func(logAt, stateAt group.Index, term group.Term) error {
		log, err := raftlog.Create(raftlog.Options{
			FS: vfs.NewMem(), Dir: "log", Identity: raftlog.Identity{Cluster: 1, Member: 1},
			SegmentSizeBytes: 1 << 16, Logger: slog.New(slog.DiscardHandler),
		}, raftlog.Snapshot{Index: logAt, Term: 5})
		if err != nil {
			t.Fatal(err)
		}
		state := &words{
			pos: group.Position{
				Index: stateAt, Term: term,
				Config: group.Configuration{Voters: []group.MemberID{1}},
			},
		}
		_, err = New(Config{
			ID: 1, Log: log, Position: state.pos, CurrentPosition: state.Position,
			ElectionTicks: 10, HeartbeatTicks: 1,
			Logger: slog.New(slog.DiscardHandler),
		})
		return err
	}
	if err := open(10, 10, 5); err != nil {
		t.Errorf("consistent log and state: %v", err)
	}
	for name, err := range map[string]error{
		"log ends before the state":         open(10, 11, 5),
		"log begins after the state":        open(10, 8, 5),
		"terms differ at the applied index": open(10, 10, 4),
	} {
		if !errors.Is(err, ErrBroken) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestTornAppendCommitsNothing starts from a torn write that left a hard state without its entries.
// The older entries at those indexes were never committed and must not be applied.
func TestTornAppendCommitsNothing(t *testing.T) {
	log, err := raftlog.Create(raftlog.Options{
		FS: vfs.NewMem(), Dir: "log", Identity: raftlog.Identity{Cluster: 1, Member: 1},
		SegmentSizeBytes: 1 << 16, Logger: slog.New(slog.DiscardHandler),
	}, raftlog.Snapshot{Index: 10, Term: 5})
	if err != nil {
		t.Fatal(err)
	}
	old := func(index uint64) *raftpb.Entry {
		return &raftpb.Entry{Index: new(index), Term: new(uint64(5))}
	}
	if err := log.Append(
		raftlog.Batch{
			Entries:   []*raftpb.Entry{old(11), old(12)},
			HardState: &raftpb.HardState{Term: new(uint64(5)), Commit: new(uint64(10))},
		},
		raftlog.Batch{
			HardState: &raftpb.HardState{Term: new(uint64(7)), Commit: new(uint64(12))}, Sync: true,
		},
	); err != nil {
		t.Fatal(err)
	}
	state := &words{
		pos: group.Position{
			Index: 10, Term: 5, Config: group.Configuration{Voters: []group.MemberID{1, 2, 3}},
		},
	}
	c, err := New(Config{
		ID: 1, Log: log, Position: state.pos, CurrentPosition: state.Position, ElectionTicks: 10,
		HeartbeatTicks: 1,
		Logger:         slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	fx, err := c.Step(Tick{})
	if err != nil {
		t.Fatal(err)
	}
	if s := c.Status(); s.Committed != 10 || s.Term != 7 || len(fx.Applies) != 0 {
		t.Fatalf("term %d, committed %d, %d applies; want term 7, committed 10 and nothing to "+
			"apply", s.Term, s.Committed, len(fx.Applies))
	}
}

// TestOnlyWrittenEntriesAreAcknowledged checks that a follower acknowledges an entry only after
// writing it, and that the leader does not count its own unwritten copy toward the quorum.
func TestOnlyWrittenEntriesAreAcknowledged(t *testing.T) {
	w := &world{t: t}
	w.cmdMembers(&datadriven.TestData{CmdArgs: []datadriven.CmdArg{{
		Key: "n", Vals: []string{"3"},
	}}})
	w.step(w.members[0], Campaign{})
	w.settle()
	leader, follower := w.members[0], w.members[1]
	w.step(leader, Propose{Commands: [][]byte{[]byte("x")}})
	in := follower.inbox
	follower.inbox = nil
	w.step(follower, Receive{Messages: in})
	if len(leader.inbox) != 0 {
		t.Fatalf("the follower responded before its log was written: %v", leader.inbox)
	}
	if len(follower.appends) == 0 {
		t.Fatal("the follower has nothing to write")
	}
	w.writeLog(follower)
	if !slices.ContainsFunc(leader.inbox, func(m *raftpb.Message) bool {
		return m.GetType() == raftpb.MsgAppResp
	}) {
		t.Fatalf("the follower did not respond after its log was written: %v", leader.inbox)
	}
	if len(leader.applies) != 0 {
		t.Fatal("the leader applies an entry that no follower has acknowledged")
	}
	// One acknowledgment and the leader's unwritten entry are not a durable majority (R2).
	in = leader.inbox
	leader.inbox = nil
	w.step(leader, Receive{Messages: in})
	if len(leader.applies) != 0 {
		t.Fatal("the leader counted an entry that is not on its own disk")
	}
	w.settle()
	if got := strings.Join(leader.state.list, " "); got != "x" {
		t.Fatalf("the state is %q", got)
	}
}

// TestIdleMarksTheLog checks that the sync mark is written by Idle, and not earlier (R9).
func TestIdleMarksTheLog(t *testing.T) {
	fs := vfs.NewMem()
	log, err := raftlog.Create(raftlog.Options{
		FS: fs, Dir: "log", Identity: raftlog.Identity{Cluster: 1, Member: 1},
	}, raftlog.Snapshot{})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	if err := log.Append(raftlog.Batch{
		HardState: &raftpb.HardState{Term: new(uint64(1))}, Sync: true,
	}); err != nil {
		t.Fatal(err)
	}
	lastType := func() (last string) {
		if err := raftlog.Inspect(fs, "log", func(r raftlog.Record) error {
			last = r.Type
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		return last
	}
	if got := lastType(); got != "hardstate" {
		t.Errorf("the last record after an append is a %s", got)
	}
	if err := NewLogWriter(log, nil).Idle(); err != nil {
		t.Fatal(err)
	}
	if got := lastType(); got != "mark" {
		t.Errorf("the last record after an idle moment is a %s", got)
	}
}

// TestCandidateStoresItsVoteBeforeItAsks checks that a candidate persists its own vote before
// requesting others. Otherwise it could win, crash, and win the same term again.
func TestCandidateStoresItsVoteBeforeItAsks(t *testing.T) {
	w := &world{t: t}
	w.cmdMembers(&datadriven.TestData{CmdArgs: []datadriven.CmdArg{{
		Key: "n", Vals: []string{"3"},
	}}})
	candidate, voters := w.members[0], w.members[1:]
	askedFor := func() (n int) {
		for _, m := range voters {
			for _, message := range m.inbox {
				if message.GetType() == raftpb.MsgVote {
					n++
				}
			}
		}
		return n
	}
	w.step(candidate, Campaign{})
	// Complete the pre-vote round without letting the candidate write its log.
	for range 2 {
		for _, m := range voters {
			in := m.inbox
			m.inbox = nil
			w.step(m, Receive{Messages: in})
			w.writeLog(m)
		}
		in := candidate.inbox
		candidate.inbox = nil
		w.step(candidate, Receive{Messages: in})
	}
	if got := candidate.core.Status(); got.Term != 2 || got.Role != Candidate {
		t.Fatalf("no candidate of term 2: %+v", got)
	}
	if n := askedFor(); n != 0 {
		t.Fatalf("%d vote requests were sent before the candidate's own vote was written", n)
	}
	w.writeLog(candidate)
	if hs := candidate.log.HardState(); hs.GetTerm() != 2 || hs.GetVote() != uint64(candidate.id) {
		t.Fatalf("the candidate's disk has %v", hs)
	}
	if n := askedFor(); n != len(voters) {
		t.Fatalf("%d vote requests, want %d", n, len(voters))
	}
	w.settle()
	if got := candidate.core.Status(); got.Role != Leader || got.Term != 2 {
		t.Fatalf("not elected: %+v", got)
	}
}

// TestRequestIsNotForwarded checks that a follower drops a forwarded request. Two members that each
// consider the other the leader would otherwise pass it back and forth forever.
func TestRequestIsNotForwarded(t *testing.T) {
	w := &world{t: t}
	w.cmdMembers(&datadriven.TestData{CmdArgs: []datadriven.CmdArg{{
		Key: "n", Vals: []string{"3"},
	}}})
	w.step(w.members[0], Campaign{})
	w.settle()
	batch := group.Batch{
		Origin: group.Origin{Member: 3, Boot: 1, Seq: 1}, Commands: [][]byte{[]byte("x")},
	}
	fx, err := w.members[1].core.Step(Receive{Messages: []*raftpb.Message{
		{
			Type: raftpb.MsgProp.Enum(), From: new(uint64(3)), To: new(uint64(2)),
			Entries: []*raftpb.Entry{{Data: batch.Encode()}},
		},
		{
			Type: raftpb.MsgReadIndex.Enum(), From: new(uint64(3)), To: new(uint64(2)),
			Entries: []*raftpb.Entry{{Data: []byte("ctx")}},
		},
	}})
	if err != nil || len(fx.Messages) != 0 {
		t.Fatalf("a follower forwarded %v, %v", fx.Messages, err)
	}
}

// TestLargeAppliesAreSeveralWrites checks that a large apply is split, so that readers do not wait
// for all of it.
func TestLargeAppliesAreSeveralWrites(t *testing.T) {
	w := &world{t: t}
	w.cmdMembers(&datadriven.TestData{CmdArgs: []datadriven.CmdArg{{
		Key: "n", Vals: []string{"1"},
	}}})
	m := w.members[0]
	first, before := uint64(m.state.pos.Index)+1, m.state.writes
	var entries []*raftpb.Entry
	for i := range uint64(5) {
		batch := group.Batch{
			Origin:   group.Origin{Member: 1, Boot: 1, Seq: i + 1},
			Commands: [][]byte{make([]byte, writeBytes/2)},
		}
		entries = append(entries, &raftpb.Entry{
			Index: new(first + i), Term: new(uint64(1)), Data: batch.Encode(),
		})
	}
	out, err := m.applier.Apply([]Apply{{&raftpb.Message{Entries: entries}}})
	if err != nil || out.Applied.Position.Index != group.Index(first+4) || len(m.state.list) != 5 {
		t.Fatalf("%+v, %v; the state has %d commands", out.Applied.Position, err, len(m.state.list))
	}
	if got := m.state.writes - before; got != 3 {
		t.Errorf("%d writes, want 3", got)
	}
}

// lockProbe is a state machine that records whether Flush or Install ran without the flushing lock.
type lockProbe struct {
	words
	by   *Applier
	both bool
}

func (f *lockProbe) look() {
	if f.by.flushing.TryLock() {
		f.both = true
		f.by.flushing.Unlock()
	}
}

func (f *lockProbe) Flush() error {
	f.look()
	return nil
}

func (f *lockProbe) Install(pos group.Position) error {
	f.look()
	return f.words.Install(pos)
}

// TestNoInstallDuringFlush checks that Flush and Install exclude each other. Otherwise an older
// state could overwrite the snapshot.
func TestNoInstallDuringFlush(t *testing.T) {
	m := newWorld(t, 1).members[0]
	for name, do := range map[string]func(*Applier) error{
		"flush": (*Applier).Flush,
		"install": func(a *Applier) error {
			_, err := a.install(&raftpb.SnapshotMetadata{
				Index: new(uint64(9)), Term: new(uint64(1)),
			})
			return err
		},
	} {
		state := &lockProbe{words: words{
			pos: m.state.pos, staged: &words{pos: group.Position{Index: 9, Term: 1}},
		}}
		var err error
		if state.by, err = NewApplier(1, m.log, state); err != nil {
			t.Fatal(err)
		}
		if err := do(state.by); err != nil || state.both {
			t.Errorf("%s: ran without the flushing lock: %t, %v", name, state.both, err)
		}
	}
}

// TestWipedDisk checks that a member stops if the group has seen it with a higher boot number.
func TestWipedDisk(t *testing.T) {
	w := &world{t: t}
	w.cmdMembers(&datadriven.TestData{CmdArgs: []datadriven.CmdArg{{
		Key: "n", Vals: []string{"1"},
	}}})
	m := w.members[0]
	pos := m.state.pos
	pos.Sessions = map[group.MemberID]group.Session{1: {Boot: 2, Seq: 1}}
	if _, err := m.core.Step(Applied{Position: pos}); !errors.Is(err, ErrBroken) {
		t.Fatalf("got %v", err)
	}
	if _, err := m.core.Step(Tick{}); !errors.Is(err, ErrBroken) {
		t.Fatalf("the error is not sticky: %v", err)
	}
}

func TestCheckMessage(t *testing.T) {
	batch := group.Batch{Origin: group.Origin{Member: 2, Boot: 1, Seq: 1}}.Encode()
	entry := func(index, term uint64) *raftpb.Entry {
		return &raftpb.Entry{Index: new(index), Term: new(term)}
	}
	msg := func(typ raftpb.MessageType, change func(*raftpb.Message)) *raftpb.Message {
		m := &raftpb.Message{
			Type: typ.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(5)),
			Index: new(uint64(9)),
		}
		if change != nil {
			change(m)
		}
		return m
	}
	aChange, err := group.ProposedChange{
		Origin:          group.Origin{Member: 2, Boot: 1, Seq: 1},
		Reconfiguration: group.Reconfiguration{Add: []group.MemberID{4}},
	}.Encode()
	if err != nil {
		t.Fatal(err)
	}
	configEntry := func(data []byte) *raftpb.Entry {
		return &raftpb.Entry{Type: raftpb.EntryConfChangeV2.Enum(), Data: data}
	}
	good := map[string]*raftpb.Message{
		"heartbeat": msg(raftpb.MsgHeartbeat, nil),
		"answer":    msg(raftpb.MsgHeartbeatResp, nil),
		"response to a read heartbeat": msg(raftpb.MsgHeartbeatResp, func(m *raftpb.Message) {
			m.Context = make([]byte, 8)
		}),
		"append": msg(raftpb.MsgApp, func(m *raftpb.Message) {
			m.Entries = []*raftpb.Entry{entry(10, 4), entry(11, 5)}
		}),
		"proposal": msg(raftpb.MsgProp, func(m *raftpb.Message) {
			m.Entries = []*raftpb.Entry{{Data: batch}}
		}),
		"change": msg(raftpb.MsgProp, func(m *raftpb.Message) {
			m.Entries = []*raftpb.Entry{configEntry(aChange)}
		}),
	}
	for name, m := range good {
		if err := CheckMessage(m, 2, 1); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	bad := map[string]*raftpb.Message{
		"local":         msg(raftpb.MsgHup, nil),
		"storage":       msg(raftpb.MsgStorageAppendResp, nil),
		"forget leader": msg(raftpb.MsgForgetLeader, nil),
		"wrong sender": msg(raftpb.MsgHeartbeat, func(m *raftpb.Message) {
			m.From = new(uint64(3))
		}),
		"wrong addressee": msg(raftpb.MsgHeartbeat, func(m *raftpb.Message) {
			m.To = new(uint64(3))
		}),
		"no term": msg(raftpb.MsgApp, func(m *raftpb.Message) { m.Term = nil }),
		"truncated context": msg(raftpb.MsgHeartbeatResp, func(m *raftpb.Message) {
			m.Context = make([]byte, 7)
		}),
		"negative type":  msg(-1, nil),
		"empty proposal": msg(raftpb.MsgProp, nil),
		"empty snapshot": msg(raftpb.MsgSnap, nil),
		"nil entry": msg(raftpb.MsgApp, func(m *raftpb.Message) {
			m.Entries = []*raftpb.Entry{nil}
		}),
		"nil entry after the first": msg(raftpb.MsgReadIndex, func(m *raftpb.Message) {
			m.Entries = []*raftpb.Entry{{}, nil}
		}),
		"gap": msg(raftpb.MsgApp, func(m *raftpb.Message) {
			m.Entries = []*raftpb.Entry{entry(11, 5)}
		}),
		"future term": msg(raftpb.MsgApp, func(m *raftpb.Message) {
			m.Entries = []*raftpb.Entry{entry(10, 6)}
		}),
		"falling term": msg(raftpb.MsgApp, func(m *raftpb.Message) {
			m.Entries = []*raftpb.Entry{entry(10, 5), entry(11, 4)}
		}),
		"garbage change": msg(raftpb.MsgProp, func(m *raftpb.Message) {
			m.Entries = []*raftpb.Entry{configEntry([]byte{1})}
		}),
		"leaving joint": msg(raftpb.MsgProp, func(m *raftpb.Message) {
			m.Entries = []*raftpb.Entry{configEntry(nil)}
		}),
		"old change": msg(raftpb.MsgProp, func(m *raftpb.Message) {
			m.Entries = []*raftpb.Entry{{Type: raftpb.EntryConfChange.Enum()}}
		}),
		"garbage batch": msg(raftpb.MsgProp, func(m *raftpb.Message) {
			m.Entries = []*raftpb.Entry{{Data: []byte("x")}}
		}),
	}
	for name, m := range bad {
		if err := CheckMessage(m, 2, 1); err == nil {
			t.Errorf("%s was accepted", name)
		}
	}
}

func FuzzCheckMessage(f *testing.F) {
	for _, kind := range []raftpb.MessageType{raftpb.MsgApp, raftpb.MsgProp} {
		seed, _ := proto.Marshal(&raftpb.Message{
			Type: &kind, From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(5)),
			Entries: []*raftpb.Entry{{Index: new(uint64(1)), Data: []byte("batch")}},
		})
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		m := &raftpb.Message{}
		if proto.Unmarshal(b, m) == nil && CheckMessage(m, 2, 1) == nil && m.GetTo() != 1 {
			t.Errorf("accepted %v", m)
		}
	})
}
