package driver

import (
	"errors"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

var errTest = errors.New("test error")

// testLimits allows a handful of requests.
var testLimits = Limits{
	CommandBytes: 100, BatchCommands: 100, BatchBytes: 1000, QueuedCommands: 100,
	QueuedBytes: 1000, WaitTicks: 100,
}

// wantUnknown checks that command i of b has failed with ErrUnknown.
func wantUnknown(t *testing.T, b *batch, i int) {
	t.Helper()
	select {
	case <-b.done:
	default:
		t.Fatal("the batch was not completed")
	}
	if _, err := b.result(i); !errors.Is(err, ErrUnknown) {
		t.Errorf("got %v", err)
	}
}

// TestStopBetweenTakeAndPropose checks that a batch is completed if the member stops after taking
// it but before proposing it.
func TestStopBetweenTakeAndPropose(t *testing.T) {
	p := &proposals{limits: testLimits, wake: func() {}}
	b, i, err := p.add([]byte("x"))
	if err != nil {
		t.Fatal(err)
	}
	taken, _ := p.take()
	p.stop(errTest)
	p.recordInflight(taken, 1)
	wantUnknown(t, b, i)
}

// TestResultLostInSnapshot checks that a batch applied as part of a snapshot is completed, at the
// latest, when the next batch is applied.
func TestResultLostInSnapshot(t *testing.T) {
	p := &proposals{limits: testLimits, wake: func() {}}
	first, i, err := p.add([]byte("x"))
	if err != nil {
		t.Fatal(err)
	}
	taken, _ := p.take()
	p.recordInflight(taken, 1)
	if _, _, err := p.add([]byte("y")); err != nil {
		t.Fatal(err)
	}
	taken, _ = p.take()
	p.recordInflight(taken, 2)
	p.deliverResults(2, []any{nil})
	wantUnknown(t, first, i)
}

// TestWithdrawnCommandsCount checks that commands canceled while still queued count toward the
// queue limit until their batch is dequeued.
func TestWithdrawnCommandsCount(t *testing.T) {
	limits := testLimits
	limits.QueuedCommands = 10
	p := &proposals{limits: limits, wake: func() {}}
	for range limits.QueuedCommands {
		b, i, err := p.add([]byte("x"))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := p.giveUp(b, i, func() bool { return false }, errTest); !errors.Is(err,
			ErrNotSent) {
			t.Fatalf("got %v", err)
		}
	}
	if _, _, err := p.add([]byte("x")); !errors.Is(err, ErrOverloaded) {
		t.Errorf("one more: %v", err)
	}
	if b, _ := p.take(); b != nil || p.commands != 0 || p.bytes != 0 {
		t.Errorf("took %v; %d commands of %d bytes are left", b, p.commands, p.bytes)
	}
	if _, _, err := p.add([]byte("x")); err != nil {
		t.Errorf("after that: %v", err)
	}
}

// TestLargeCommandIsQueued checks that an empty queue accepts a command larger than QueuedBytes.
func TestLargeCommandIsQueued(t *testing.T) {
	limits := testLimits
	limits.QueuedBytes = 10
	p := &proposals{limits: limits, wake: func() {}}
	if _, _, err := p.add(make([]byte, 11)); err != nil {
		t.Errorf("empty queue: %v", err)
	}
	if _, _, err := p.add([]byte("x")); !errors.Is(err, ErrOverloaded) {
		t.Errorf("second command: %v", err)
	}
}

// TestInboxLimit floods a member whose loop is not running.
func TestInboxLimit(t *testing.T) {
	m := &Member{
		applier: new(core.Applier),
		cfg:     Config{ID: 1, Limits: Limits{InboxBytes: 10_000}, Now: time.Now},
		Inbox:   newMailbox[Item](),
	}
	m.status.Store(&publishedStatus{})
	const from group.MemberID = 2
	for range 1000 {
		m.Receive(from, []*raftpb.Message{{
			Type: raftpb.MsgHeartbeatResp.Enum(), From: new(uint64(from)), To: new(uint64(1)),
			Term: new(uint64(1)),
		}})
	}
	if waiting := m.inboxBytes.Load(); waiting > 10_000 || waiting < 5000 {
		t.Errorf("inbox holds %d bytes", waiting)
	}
	// This history matches the messages, which have no stamp.
	m.history = history.NewTracker(history.Config{History: history.History{
		Epochs: []history.Epoch{{Term: 1, First: 1, Last: 1}},
	}})
	l := m.NewLoop()
	for _, item := range m.Inbox.take(nil) {
		if err := l.accept(item); err != nil {
			t.Fatal(err)
		}
	}
	if waiting := m.inboxBytes.Load(); waiting != 0 {
		t.Errorf("%d bytes are still counted after draining the inbox", waiting)
	}
}

func TestByteLimitsAreExact(t *testing.T) {
	limits := testLimits
	limits.BatchBytes, limits.QueuedBytes = 4, 6
	p := &proposals{limits: limits, wake: func() {}}
	for _, want := range []int{0, 1, 0} {
		if _, i, err := p.add([]byte("ab")); i != want || err != nil {
			t.Fatalf("index %d in its batch, want %d: %v", i, want, err)
		}
	}
}

func TestFirstCommandWakesTheLoop(t *testing.T) {
	var woken []int
	p := &proposals{limits: testLimits, expected: 3}
	p.wake = func() { woken = append(woken, p.commands) }
	for range 4 {
		if _, _, err := p.add(nil); err != nil {
			t.Fatal(err)
		}
	}
	if !slices.Equal(woken, []int{1, 3}) {
		t.Errorf("woken with %v commands, want the first and the expected one", woken)
	}
}

func TestQueuedRequestsTimeOut(t *testing.T) {
	for _, limit := range []int{0, 3} { // 0 is no limit
		p := &proposals{limits: testLimits, wake: func() {}, now: 7}
		p.limits.WaitTicks = limit
		r := &reads{limit: 1, wake: func() {}, now: 7}
		b, _, err1 := p.add([]byte("x"))
		read, err2 := r.join()
		for tick := 1; tick <= 5; tick++ {
			p.tick(false)
			r.tick(new(readQueue), limit, false)
			want := limit > 0 && tick > limit
			if err := errors.Join(err1, err2); err != nil || isClosed(b.done) != want ||
				isClosed(read.done) != want {
				t.Fatalf("limit %d, tick %d: %v and %v, %v", limit, tick, b.err, read.err, err)
			}
		}
	}
}

// TestLateResult abandons one command of a batch, and lets the other one time out.
func TestLateResult(t *testing.T) {
	for name, c := range map[string]struct {
		end  func(*proposals)
		want [2]any
		err  error
	}{
		"in flight": {end: func(*proposals) {}, err: ErrInFlight},
		"applied": {func(p *proposals) { p.deliverResults(1, []any{1, 2}) },
			[2]any{1, 2}, nil},
		"one withdrawn": {func(p *proposals) { p.deliverResults(1, []any{2}) },
			[2]any{nil, 2}, nil},
		"both withdrawn": {end: func(p *proposals) { p.deliverResults(1, nil) }},
		"snapshot":       {end: func(p *proposals) { p.failLost(1) }, err: ErrResultLost},
		"stopped":        {end: func(p *proposals) { p.stop(errTest) }, err: ErrUnknown},
	} {
		p := &proposals{limits: testLimits, wake: func() {}}
		_, _, _ = p.add([]byte("x"))
		_, _, _ = p.add([]byte("y"))
		b, _ := p.take()
		p.recordInflight(b, 1)
		_, first := p.giveUp(b, 0, nil, errTest)
		for range testLimits.WaitTicks + 2 {
			p.appendWithdrawals(nil)
			p.tick(false)
		}
		_, second := b.result(1)
		c.end(p)
		for i, unknown := range []error{first, second} {
			if got, err := LateResult(unknown); got != c.want[i] || !errors.Is(err, c.err) {
				t.Errorf("%s, command %d: got %v, %v", name, i, got, err)
			}
		}
	}
}
