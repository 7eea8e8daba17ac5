package sim

import (
	"fmt"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/hammer/history"
	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/lab/sim/statemachine"
	"github.com/kvorum/kvorum/replica/core"
)

// seededWorld returns the world of seed 1 without random faults. Only one such world can exist at a
// time.
func seededWorld(t *testing.T, o Options) *world {
	t.Cleanup(seedProcess(1))
	w := newWorld(1, o)
	w.profile.faults = nil
	return w
}

// TestCommittedNeverChanges commits two different entries at one index. Mutants cover the other
// invariants.
func TestCommittedNeverChanges(t *testing.T) {
	w := seededWorld(t, Options{Members: 3, Store: StoreMemory})
	a, b := w.members[0], w.members[1]
	entry := func(term uint64, data string) []*raftpb.Entry {
		return []*raftpb.Entry{{Index: new(uint64(7)), Term: new(term), Data: []byte(data)}}
	}
	for _, m := range []*member{a, b} { // only an entry that a quorum has written can be committed
		w.invariants.holds(m, entry(2, "x")[0])
	}
	w.invariants.committed(a, entry(2, "x"))
	w.invariants.committed(b, entry(2, "x"))
	if w.err != nil {
		t.Fatal(w.err)
	}
	for _, other := range [][]*raftpb.Entry{entry(3, "x"), entry(2, "y")} {
		w.err = nil
		w.invariants.committed(b, other)
		if w.err == nil || !strings.Contains(w.err.Error(),
			"a committed entry changed: entry 7 of member 2") {
			t.Errorf("got %v", w.err)
		}
	}
}

// TestLackOfProgressIsDetected checks that a permanent partition is reported as a violation.
func TestLackOfProgressIsDetected(t *testing.T) {
	w := seededWorld(t, Options{Members: 3, Store: StoreMemory})
	for _, m := range w.members {
		m.start()
	}
	defer w.stopAll()
	for _, a := range w.initial {
		for _, b := range w.initial {
			w.net.cuts[link{a, b}] = 1
		}
	}
	w.checkProgress()
	if w.err == nil || !strings.Contains(w.err.Error(),
		"no progress: a write on member 1 did not succeed") {
		t.Fatalf("got %v", w.err)
	}
}

// TestWriteAtARemovedMember checks that the history does not end while a write is in flight at a
// removed member, because the others may have applied it.
func TestWriteAtARemovedMember(t *testing.T) {
	w := seededWorld(t, Options{Members: 3, Store: StoreMemory})
	for _, m := range w.members {
		m.start()
	}
	defer w.stopAll()
	if !w.runWhile(faultTime, func() bool { return w.leaderNow() == nil || !w.converged() }) {
		t.Fatalf("the members did not converge: %v", w.err)
	}
	removed := w.addMachine(100)
	removed.up = true
	defer func() { removed.up = false }()
	removed.requests.waiting = []*request{{}}
	if w.converged() {
		t.Error("the history ends before the write")
	}
}

// mustSubmit proposes a command at m.
func mustSubmit(t *testing.T, m *member, command []byte) {
	t.Helper()
	if _, err := m.driver.Submit(command); err != nil {
		t.Fatal(err)
	}
	m.poll()
}

// TestCrashInTask arms a crash at the next disk change, and checks that the member restarts without
// its unsynced data.
func TestCrashInTask(t *testing.T) {
	w := seededWorld(t, Options{Members: 1, Store: StoreMemory})
	w.profile.syncMax = w.profile.syncMin
	m := w.members[0]
	m.start()
	defer w.stopAll()
	if !w.runWhile(faultTime, func() bool { return m.role != core.Leader }) {
		t.Fatalf("no leader: %v", w.err)
	}
	incarnation := m.incarnation
	m.arm(0, simdisk.Loss{})
	mustSubmit(t, m, []byte("x"))
	if !w.runWhile(faultTime, func() bool { return m.up && m.incarnation == incarnation }) {
		t.Fatalf("the member did not crash: %v", w.err)
	}
	if !w.runWhile(faultTime, func() bool { return !m.up }) {
		t.Fatalf("the member did not restart: %v", w.err)
	}
	if w.counts[CrashesInTask] == 0 { // the restart may have crashed as well
		t.Error("the member did not crash in a task")
	}
}

// TestCrashInCleanStop arms a crash at each disk change of a clean stop, and checks that the member
// restarts from the resulting disk.
func TestCrashInCleanStop(t *testing.T) {
	for n := range 12 {
		t.Run(fmt.Sprintf("change %d", n), func(t *testing.T) { testCrashInCleanStop(t, n) })
	}
}

func testCrashInCleanStop(t *testing.T, n int) {
	w := seededWorld(t, Options{Members: 1, Store: StoreReal})
	defer w.stopAll()
	m := w.members[0]
	m.start()
	if !w.runWhile(faultTime, func() bool { return m.role != core.Leader }) {
		t.Fatalf("no leader: %v", w.err)
	}
	unwritten := func() bool { return !m.up || m.state.(statemachine.StoreMachine).Revision() < 2 }
	mustSubmit(t, m, w.driver.Encode(&history.Operation{Kind: history.Put, Key: "k", Value: "v"}))
	if !w.runWhile(faultTime, unwritten) {
		t.Fatalf("nothing was applied: %v", w.err)
	}
	incarnation := m.incarnation
	m.arm(n, simdisk.Loss{})
	m.stopCleanly()
	if !w.runWhile(w.now+faultTime, func() bool { return !m.up || m.incarnation == incarnation }) {
		t.Fatalf("the member did not restart: %v", w.err)
	}
	if !w.runWhile(w.now+faultTime, unwritten) {
		t.Errorf("a committed write was lost: %v", w.err)
	}
	if w.counts[CrashesInTask] == 0 && n < 6 {
		t.Error("the member did not crash")
	}
}
