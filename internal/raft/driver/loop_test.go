package driver

import (
	"errors"
	"log/slog"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// positionOnly is a state machine that ignores its commands.
type positionOnly struct {
	group.StateMachine
	pos      group.Position
	flushErr error
}

func (s *positionOnly) Position() group.Position { return s.pos }
func (s *positionOnly) Flush() error             { return s.flushErr }

func (s *positionOnly) Apply(_ []group.Entry, pos group.Position) error {
	s.pos = pos
	return nil
}

func (*sentMessages) Yield() {}

// testConfig returns the configuration of member 1, whose log and state are at entry 1.
func testConfig(t *testing.T, voters ...group.MemberID) Config {
	options := raftlog.Options{FS: vfs.NewMem(), Dir: "log", SegmentSizeBytes: 4096}
	log, err := raftlog.Create(options, raftlog.Snapshot{Index: 1, Term: 1})
	if err != nil {
		t.Fatal(err)
	}
	pos := group.Position{Index: 1, Term: 1, Config: group.Configuration{Voters: voters}}
	limits := testLimits
	limits.InboxBytes, limits.LogKeepBytes = 1<<20, 1<<20
	return Config{
		ID: 1, Log: log, StateMachine: &positionOnly{pos: pos}, Env: &sentMessages{},
		ElectionTicks: 10, HeartbeatTicks: 1, Limits: limits, Logger: slog.New(slog.DiscardHandler),
		SaveHistory: func([]byte) {}, Now: func() time.Time { return time.Unix(1, 0) },
	}
}

// manualMember runs a member's loop, log writer and applier on the test's goroutine.
type manualMember struct {
	*Loop
	t *testing.T
}

func newManualMember(t *testing.T, cfg Config) manualMember {
	m, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return manualMember{m.NewLoop(), t}
}

// settle runs the member until it has nothing left to write or apply.
func (m manualMember) settle() error {
	writer, applier := m.NewWriter(), m.NewApplier()
	for {
		if _, err := m.RunOnce(); err != nil {
			return err
		}
		written, writeErr := writer.Write()
		if written {
			writeErr = errors.Join(writeErr, writer.Written())
		}
		applied, applyErr := applier.Apply()
		if applied {
			applier.Applied()
		}
		if err := errors.Join(writeErr, applyErr); err != nil || (!written && !applied) {
			return err
		}
	}
}

func (m manualMember) tick(n int) {
	m.t.Helper()
	for range n {
		if err := errors.Join(m.Tick(), m.settle()); err != nil {
			m.t.Fatal(err)
		}
	}
}

func TestOnlyASingleVoterCampaignsAtOnce(t *testing.T) {
	for want, voters := range map[core.Role][]group.MemberID{
		core.Leader: {1}, core.Follower: {1, 2},
	} {
		m := newManualMember(t, testConfig(t, voters...))
		if err := m.settle(); err != nil || m.Leadership().Role != want {
			t.Errorf("voters %v: %s, %v", voters, m.Leadership().Role, err)
		}
	}
}

func TestForcedGroupMustBeFlushed(t *testing.T) {
	cfg := testConfig(t, 1, 2)
	cfg.Alone = &Alone{Note: func() error { return nil }}
	cfg.StateMachine.(*positionOnly).flushErr = errTest
	if _, err := New(cfg); !errors.Is(err, errTest) {
		t.Errorf("got %v", err)
	}
}

func TestCommitIsSavedWhenIdle(t *testing.T) {
	m := newManualMember(t, testConfig(t, 1))
	m.tick(2)
	if got := m.cfg.Log.HardState().GetCommit(); got != 1 {
		t.Errorf("saved commit index %d before an idle tick", got)
	}
	m.tick(1)
	h := m.History().History()
	if got := m.cfg.Log.HardState().GetCommit(); got != 2 || h.Committed != 2 || h.ID() == 0 {
		t.Errorf("saved commit index %d; %s", got, h)
	}
}

func TestOutageLimitsReads(t *testing.T) {
	cfg := testConfig(t, 1, 2)
	cfg.Limits.WaitTicks, cfg.Limits.WaitingReads, cfg.OutageTicks = 0, 1, 3
	m := newManualMember(t, cfg)
	var r Reading
	if err := m.BeginRead(&r); err != nil {
		t.Fatal(err)
	}
	if err := m.BeginRead(new(Reading)); !errors.Is(err, ErrOverloaded) {
		t.Errorf("second read: %v", err)
	}
	// The first tick only notices the commit index.
	m.tick(1 + cfg.OutageTicks)
	if isClosed(r.Done()) {
		t.Error("the read failed early")
	}
	m.tick(1)
	if !isClosed(r.Done()) {
		t.Fatal("the read still waits")
	}
	if _, err := r.Result(); !errors.Is(err, ErrNoLeader) || m.BeginRead(new(Reading)) != nil {
		t.Errorf("got %v, and %d reads wait", err, m.reads.waitingCount)
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// fromLeader returns a message of member 2, which leads term 2 with the entries up to last.
func fromLeader(kind raftpb.MessageType, committed, last group.Index) *raftpb.Message {
	m := &raftpb.Message{
		Type: &kind, From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(2)),
		Index: new(uint64(1)), LogTerm: new(uint64(1)),
	}
	history.NewTracker(history.Config{History: history.History{
		Epochs:    []history.Epoch{{Term: 1, First: 1, Last: 1}, {Term: 2, First: 2, Last: last}},
		Committed: committed,
	}}).Stamp(1, m)
	return m
}

func batchAt(index, term uint64, by group.MemberID, boot uint64) *raftpb.Entry {
	origin := group.Origin{Member: by, Boot: boot, Seq: 1}
	return &raftpb.Entry{Index: &index, Term: &term, Data: group.Batch{Origin: origin}.Encode()}
}

// TestBatchOfALostBoot sends a member entries that it cannot have proposed. The message follows
// an invalid one.
func TestBatchOfALostBoot(t *testing.T) {
	for boot, wiped := range map[uint64]bool{1: true, 7: false} {
		m := newManualMember(t, testConfig(t, 1, 2))
		app := fromLeader(raftpb.MsgApp, 1, 3)
		app.Entries = []*raftpb.Entry{batchAt(2, 2, 2, 1), batchAt(3, 2, 1, boot)}
		m.Receive(2, []*raftpb.Message{{}, app})
		if err := m.settle(); errors.Is(err, core.ErrWiped) != wiped {
			t.Errorf("batch of boot %d: %v", boot, err)
		}
	}
}

func TestBatchInTheLogAtStartup(t *testing.T) {
	cfg := testConfig(t, 1)
	entries := []*raftpb.Entry{batchAt(2, 1, 1, 1)}
	if err := cfg.Log.Append(raftlog.Batch{Entries: entries}); err != nil {
		t.Fatal(err)
	}
	if err := newManualMember(t, cfg).settle(); !errors.Is(err, core.ErrWiped) {
		t.Errorf("got %v", err)
	}
}

func TestMissingEntryIsReportedUntilItArrives(t *testing.T) {
	cfg, logged := testConfig(t, 1, 2), new(strings.Builder)
	cfg.Logger = slog.New(slog.NewTextHandler(logged, nil))
	m := newManualMember(t, cfg)
	m.Receive(2, []*raftpb.Message{fromLeader(raftpb.MsgPreVote, 2, 2)})
	for _, step := range []struct{ ticks, warnings int }{{missingTimeouts * 10, 0}, {1, 1}} {
		m.tick(step.ticks)
		if got := strings.Count(logged.String(), "this member lacks"); got != step.warnings ||
			!m.commitReport.last.Missing {
			t.Fatalf("%d warnings, reported %+v", got, m.commitReport.last)
		}
	}
	app := fromLeader(raftpb.MsgApp, 2, 2)
	app.Entries, app.Commit = []*raftpb.Entry{batchAt(2, 2, 2, 1)}, new(uint64(2))
	m.Receive(2, []*raftpb.Message{app})
	m.tick(2)
	if m.commitReport.last.Missing {
		t.Errorf("reported %+v", m.commitReport.last)
	}
}

func TestOnlyALeaderObservesAppends(t *testing.T) {
	for want, voters := range [][]group.MemberID{{1, 2}, {1}} {
		cfg, observed := testConfig(t, voters...), 0
		cfg.ObserveAppend = func(entries []*raftpb.Entry) { observed += len(entries) }
		m := newManualMember(t, cfg)
		if len(voters) > 1 {
			app := fromLeader(raftpb.MsgApp, 1, 2)
			app.Entries = []*raftpb.Entry{batchAt(2, 2, 2, 1)}
			m.Receive(2, []*raftpb.Message{app})
		}
		if err := m.settle(); err != nil || observed != want {
			t.Errorf("voters %v: observed %d entries, %v", voters, observed, err)
		}
	}
}

func TestHeldNoticeDoesNotHideLaterMessages(t *testing.T) {
	cfg := testConfig(t, 1, 2, 3)
	newManualMember(t, cfg).send([]*raftpb.Message{
		{Type: raftpb.MsgApp.Enum(), To: new(uint64(2))},
		{Type: raftpb.MsgHeartbeat.Enum(), To: new(uint64(3))},
	})
	if sent := cfg.Env.(*sentMessages).list; len(sent) != 1 {
		t.Errorf("sent %q", sent)
	}
}

func TestLowestActive(t *testing.T) {
	if got := lowestActive([]core.Progress{
		{Match: 9, Active: true}, {Match: 2}, {Match: 5, Active: true}, {Match: 7, Active: true},
	}); got != 5 {
		t.Errorf("got %d, want 5", got)
	}
}

func TestEarliest(t *testing.T) {
	first := time.Unix(1, 0)
	if got := earliest(first.Add(1), first, time.Time{}, first.Add(2)); !got.Equal(first) {
		t.Errorf("got %v", got)
	}
}

// TestChangeAndSnapshot installs a snapshot while a change that expects index 5 is pending.
func TestChangeAndSnapshot(t *testing.T) {
	joint := group.Configuration{VotersOutgoing: []group.MemberID{1}}
	for name, c := range map[string]struct {
		seq           uint64
		applied, done bool
		snapshot      group.Position
		want          error
	}{
		"not proposed":       {snapshot: group.Position{ConfigIndex: 6}},
		"same configuration": {seq: 1, snapshot: group.Position{ConfigIndex: 5}},
		"later configuration": {
			seq: 1, snapshot: group.Position{ConfigIndex: 6}, done: true, want: ErrUnknown,
		},
		"still joint": {
			seq: 1, applied: true, snapshot: group.Position{ConfigIndex: 6, Config: joint},
		},
		"completed": {
			seq: 1, applied: true, snapshot: group.Position{ConfigIndex: 7}, done: true,
		},
	} {
		w := &Change{seq: c.seq, expectedIndex: 5, applied: c.applied, done: make(chan struct{})}
		all := changeTracker{waiter: w}
		all.recordOutcomes([]core.AppliedChange{{Seq: 9, Err: errTest}},
			group.Position{Config: joint})
		all.recordSnapshot(c.snapshot)
		if isClosed(w.done) != c.done || !errors.Is(w.err, c.want) {
			t.Errorf("%s: done %t, %v", name, isClosed(w.done), w.err)
		}
	}
}

// TestSnapshotLosesOnlyResultsOfThisBoot installs a snapshot with batch 1 of some boot.
func TestSnapshotLosesOnlyResultsOfThisBoot(t *testing.T) {
	for boot, lost := range map[uint64]bool{0: false, 1: true} {
		m := newManualMember(t, testConfig(t, 1, 2))
		b := &batch{done: make(chan struct{})}
		m.proposals.recordInflight(b, 1)
		m.noteInstalled(core.LogWritten{Installed: &group.Position{
			Sessions: map[group.MemberID]group.Session{1: {Boot: boot, Seq: 1}},
		}})
		if errors.Is(b.err, ErrResultLost) != lost {
			t.Errorf("boot %d: %v", boot, b.err)
		}
	}
}

// TestAcceptedSnapshotStaysStaged checks that the next snapshot has to wait for the installation.
func TestAcceptedSnapshotStaysStaged(t *testing.T) {
	m, settled := newManualMember(t, testConfig(t, 1, 2)), false
	snapshot := fromLeader(raftpb.MsgSnap, 9, 9)
	snapshot.Snapshot = &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
		Index: new(uint64(9)), Term: new(uint64(2)), ConfState: m.Position().Config.ConfState(),
	}}
	err := m.stepSnapshot(Item{from: 2, received: snapshot, settle: func() { settled = true }})
	if err != nil || settled {
		t.Errorf("settled %t, %v", settled, err)
	}
}

func TestSnapshotOutcomeReachesTheCore(t *testing.T) {
	m := newManualMember(t, testConfig(t, 1, 2))
	for _, err := range []error{nil, errTest} {
		m.SnapshotSent(2, err)
		want := core.SnapshotSent{Member: 2, OK: err == nil}
		if got := m.Inbox.take(nil)[0].event; got != want {
			t.Errorf("%v: got %+v", err, got)
		}
	}
}

func TestReadyOnceAnEntryOfTheTermIsApplied(t *testing.T) {
	m := newManualMember(t, testConfig(t, 1, 2))
	app := fromLeader(raftpb.MsgApp, 1, 2)
	app.Entries, app.Commit = []*raftpb.Entry{batchAt(2, 2, 2, 1)}, new(uint64(2))
	for _, message := range []*raftpb.Message{fromLeader(raftpb.MsgHeartbeat, 1, 2), app} {
		m.Receive(2, []*raftpb.Message{message})
		if err := m.settle(); err != nil || isClosed(m.ready) != (message == app) {
			t.Errorf("ready after %s: %t, %v", message.GetType(), isClosed(m.ready), err)
		}
	}
}

func TestUnconfirmedRemovalTimesOut(t *testing.T) {
	m := newManualMember(t, testConfig(t, 1, 2, 3))
	m.Removed(2)
	m.tick(removedElectionTimeouts * m.cfg.ElectionTicks)
	if err := m.Tick(); !errors.Is(err, ErrRemoved) {
		t.Errorf("got %v", err)
	}
}

// savedRecords is a witness environment whose calls are answered by the test.
type savedRecords struct {
	call  core.WitnessCall
	saved []group.WitnessRecord
}

func (s *savedRecords) Call(call core.WitnessCall) { s.call = call }
func (s *savedRecords) Save(r group.WitnessRecord) { s.saved = append(s.saved, r) }

func TestNewRecordIsSaved(t *testing.T) {
	record := group.WitnessRecord{Witness: group.WitnessID(1), Sequence: 5}
	for sequence, saves := range map[uint64]int{4: 1, 5: 0} {
		cfg, env := testConfig(t, 1, 2), new(savedRecords)
		cfg.StateMachine.(*positionOnly).pos.Config.Witness = record.Witness
		cfg.Witness, cfg.WitnessRecord = env, record
		cfg.WitnessRecord.Sequence = sequence
		m := newManualMember(t, cfg)
		m.tick(1)
		m.WitnessResult(core.WitnessResult{Call: env.call, Data: record.Encode(), Version: "v"})
		m.tick(1)
		if s, _ := m.Witness(); len(env.saved) != saves || s.LastContact.IsZero() {
			t.Errorf("after version %d: saved %v, status %+v", sequence, env.saved, s)
		}
	}
}

// TestEveryAppendReachesTheWriter dispatches the appends of two steps at once.
func TestEveryAppendReachesTheWriter(t *testing.T) {
	m := newManualMember(t, testConfig(t, 1, 2))
	app := fromLeader(raftpb.MsgApp, 1, 2)
	app.Entries = []*raftpb.Entry{batchAt(2, 2, 2, 1)}
	first, err1 := m.core.Step(core.Receive{Messages: []*raftpb.Message{app}})
	second, err2 := m.core.Step(core.Receive{Messages: []*raftpb.Message{app}})
	err := errors.Join(err1, err2,
		m.dispatch(core.Effects{Appends: append(first.Appends, second.Appends...)}))
	if got := len(m.Appends.take(nil)); got != 2 || err != nil {
		t.Errorf("%d appends, %v", got, err)
	}
}

// quickState applies every entry inline.
type quickState struct{ *positionOnly }

func (quickState) Quick([]byte) bool { return true }

func TestInlineApplyNeverOvertakesTheApplier(t *testing.T) {
	for applying, want := range []group.Index{2, 1} {
		cfg := testConfig(t, 1)
		cfg.StateMachine = quickState{cfg.StateMachine.(*positionOnly)}
		m := newManualMember(t, cfg)
		m.pendingApplies = applying
		writer := m.NewWriter()
		for range 4 { // enough to win the election and commit an entry
			_, loopErr := m.RunOnce()
			_, writeErr := writer.Write()
			if err := errors.Join(loopErr, writeErr, writer.Written()); err != nil {
				t.Fatal(err)
			}
		}
		if got := m.Position().Index; got != want {
			t.Errorf("%d applies in progress: applied index %d, want %d", applying, got, want)
		}
	}
}

func TestDeposedLeaderOpensNoSnapshot(t *testing.T) {
	for _, s := range []core.Status{{Role: core.Follower, Term: 2}, {Role: core.Leader, Term: 3}} {
		m := new(Member)
		m.status.Store(&publishedStatus{Status: s})
		if _, err := m.openView(2, 2); !errors.Is(err, errNotLeading) {
			t.Errorf("%+v: %v", s, err)
		}
	}
}

func TestPeersChangeIsFlushed(t *testing.T) {
	cfg, env := testConfig(t, 1, 2), new(flushCount)
	cfg.Env = env
	var out core.Outcome
	out.Applied.Changes = slices.Grow(out.Applied.Changes, 1)[:1] // the type is not exported
	newManualMember(t, cfg).noteConfig(out)
	if env.n != 1 {
		t.Errorf("%d flushes", env.n)
	}
}

func TestProposalStartsInOneIterationIfThereIsALeader(t *testing.T) {
	for want, voters := range [][]group.MemberID{{1, 2}, {1}} {
		m := newManualMember(t, testConfig(t, voters...))
		m.tick(1)
		p, err := m.Submit([]byte("x"))
		if err != nil {
			t.Fatal(err)
		}
		m.runOnce()
		if m.Appends.Len() != want || p.Taken() != (want > 0) {
			t.Errorf("voters %v: %d appends, taken %t", voters, m.Appends.Len(), p.Taken())
		}
	}
}

// TestFatalProposalEndsTheIteration proposes under a boot number that the state has already seen.
func TestFatalProposalEndsTheIteration(t *testing.T) {
	cfg := testConfig(t, 1)
	cfg.StateMachine.(*positionOnly).pos.Sessions = map[group.MemberID]group.Session{
		1: {Boot: 1, Seq: 4},
	}
	m := newManualMember(t, cfg)
	m.tick(1)
	if _, err := m.Submit([]byte("x")); err != nil {
		t.Fatal(err)
	}
	if _, err := m.RunOnce(); !errors.Is(err, core.ErrWiped) {
		t.Errorf("got %v", err)
	}
}

func (*sentMessages) SendSnapshot(group.MemberID, *raftpb.Message, func() (group.View, error)) {}

func TestSnapshotDoesNotHideLaterMessages(t *testing.T) {
	cfg := testConfig(t, 1, 2, 3)
	newManualMember(t, cfg).send([]*raftpb.Message{
		{Type: raftpb.MsgSnap.Enum(), To: new(uint64(2))},
		{Type: raftpb.MsgHeartbeat.Enum(), To: new(uint64(3))},
	})
	if sent := cfg.Env.(*sentMessages).list; len(sent) != 1 {
		t.Errorf("sent %q", sent)
	}
}

func TestLogIsRetainedOnlyAfterASuccessfulSnapshot(t *testing.T) {
	for err, want := range map[error]group.Index{nil: 100, errTest: 0} {
		m := newManualMember(t, testConfig(t, 1, 2))
		m.sends.begin(2, 100)
		m.SnapshotSent(2, err)
		if got, _ := m.sends.retention(); got != want {
			t.Errorf("%v: log is retained from index %d, want %d", err, got, want)
		}
	}
}

// TestInboxAcceptsOneOversizedMessage sends three copies of a message to an inbox with space for
// two heartbeats.
func TestInboxAcceptsOneOversizedMessage(t *testing.T) {
	large := fromLeader(raftpb.MsgApp, 1, 3)
	large.Entries = []*raftpb.Entry{batchAt(2, 2, 2, 1), batchAt(3, 2, 2, 1)}
	for message, want := range map[*raftpb.Message]int{
		fromLeader(raftpb.MsgHeartbeat, 1, 3): 2,
		large:                                 1, // an empty inbox accepts any message
	} {
		cfg := testConfig(t, 1, 2)
		cfg.Limits.InboxBytes = 2 * messageOverheadBytes
		m := newManualMember(t, cfg)
		for range 3 {
			m.Receive(2, []*raftpb.Message{message})
		}
		if got := m.Inbox.Len(); got != want {
			t.Errorf("%s: %d copies are queued, want %d", message.GetType(), got, want)
		}
	}
}

func TestFailedWitnessCallsAreNoContact(t *testing.T) {
	record := group.WitnessRecord{Witness: group.WitnessID(1), Sequence: 1}
	cfg, env := testConfig(t, 1, 2), new(savedRecords)
	served := time.Unix(1, 0)
	now := served
	cfg.StateMachine.(*positionOnly).pos.Config.Witness = record.Witness
	cfg.Witness, cfg.Now = env, func() time.Time { return now }
	m := newManualMember(t, cfg)
	m.tick(1)
	m.WitnessResult(core.WitnessResult{Call: env.call, Data: record.Encode(), Version: "v"})
	m.tick(1)
	now = now.Add(time.Minute)
	m.tick(10 * cfg.ElectionTicks)
	if s, _ := m.Witness(); s.Failures == 0 || !s.LastContact.Equal(served) {
		t.Errorf("%d failures, last contact at %v", s.Failures, s.LastContact)
	}
}

// unreadableLog is due for truncation, which fails.
type unreadableLog struct{ Log }

func (unreadableLog) SizeBytes() int64            { return math.MaxInt64 }
func (unreadableLog) FirstIndex() (uint64, error) { return 0, errTest }

func TestFailedTruncationIsFatal(t *testing.T) {
	m := newManualMember(t, testConfig(t, 1, 2))
	m.cfg.Log = unreadableLog{}
	if err := m.NewWriter().Written(); !errors.Is(err, errTest) {
		t.Errorf("got %v", err)
	}
}
