package driver

import (
	"errors"
	"sync"
	"syscall"
	"testing"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// slowFlush is a state machine whose flushes block until the test releases them.
type slowFlush struct {
	group.StateMachine
	began, end chan struct{}
}

func (s slowFlush) Flush() error {
	s.began <- struct{}{}
	<-s.end
	return nil
}

func (slowFlush) DurableIndex() group.Index { return 0 }
func (slowFlush) Position() group.Position  { return group.Position{} }

// flushes is an Environment that runs each flush in a goroutine.
type flushes struct {
	Environment
	begin   func()
	running sync.WaitGroup
}

func (f *flushes) BeginFlush() { f.running.Go(f.begin) }

// TestFlushCoversEarlierApplies checks that a request during a running flush gets a flush of its
// own. A removed member depends on this when the group leaves a joint configuration right after
// entering it.
func TestFlushCoversEarlierApplies(t *testing.T) {
	s := slowFlush{began: make(chan struct{}), end: make(chan struct{})}
	out := &flushes{}
	applier, err := core.NewApplier(1, &longLog{}, s)
	if err != nil {
		t.Fatal(err)
	}
	m := &Member{cfg: Config{StateMachine: s, Env: out}, applier: applier}
	out.begin = func() {
		for again := true; again; {
			again, _ = m.FlushState()
		}
	}
	first := m.Flush()
	<-s.began
	second := m.Flush()
	if third := m.Flush(); third != second {
		t.Error("two queued requests did not share a flush")
	}
	s.end <- struct{}{}
	<-first
	select {
	case <-second:
		t.Fatal("a request during a flush completed without a second flush")
	case <-s.began:
	}
	s.end <- struct{}{}
	<-second
	out.running.Wait()
	if m.flushState.inProgress() {
		t.Error("a flush is still in progress")
	}
}

// failingFlush is a state machine on a full disk.
type failingFlush struct{ slowFlush }

func (failingFlush) Flush() error { return syscall.ENOSPC }

func TestFailedFlushDoesNotComplete(t *testing.T) {
	applier, err := core.NewApplier(1, &longLog{}, failingFlush{})
	if err != nil {
		t.Fatal(err)
	}
	m := &Member{cfg: Config{Env: &flushes{begin: func() {}}}, applier: applier}
	done := m.Flush()
	if again, err := m.FlushState(); again || !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("FlushState returned %t, %v", again, err)
	}
	select {
	case <-done:
		t.Error("the state was reported as durable")
	default:
	}
}
