package driver

import (
	"sync"

	"github.com/kvorum/kvorum/internal/util/assert"
)

// flushState tracks the state machine flush in progress and the one queued behind it.
type flushState struct {
	mu sync.Mutex // guards the fields below
	// running and next are closed when the respective flush completes, and are nil if there is
	// none. A request during a flush waits for next, because the running flush may miss recent
	// entries. Invariant: next is nil if running is.
	running, next chan struct{}
}

func (f *flushState) inProgress() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.running != nil
}

// end completes the current flush and reports whether another one is queued.
func (f *flushState) end() (again bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	close(f.running)
	f.running = f.next
	f.next = nil
	return f.running != nil
}

// Flush requests a background flush of the state machine. The returned channel is closed once
// everything applied before the call is durable. Flush must be called from the loop, the log writer
// or the applier, so that the member cannot finish stopping before the flush is registered.
func (m *Member) Flush() <-chan struct{} {
	f := &m.flushState
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.running == nil {
		f.running = make(chan struct{})
		m.cfg.Env.BeginFlush()
		return f.running
	}
	if f.next == nil {
		f.next = make(chan struct{})
	}
	return f.next
}

// FlushState performs one flush. After Environment.BeginFlush, it must be called repeatedly until
// again is false. An error is fatal to the member, and no flush completes after it.
func (m *Member) FlushState() (again bool, err error) {
	// A request that arrived during an unrequested flush would complete with it, too early.
	if !m.flushState.inProgress() {
		return false, assert.Failed("a flush is requested before FlushState runs")
	}
	err = m.applier.Flush()
	if err != nil {
		return false, err
	}
	again = m.flushState.end()
	return again, nil
}
