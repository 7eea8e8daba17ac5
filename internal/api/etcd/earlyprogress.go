package etcd

import (
	"time"

	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// earlyProgressPeriod covers the 100 ms after a progress request in which the Kubernetes API
	// server sends no other, even if a consistent read is waiting for a newer revision.
	earlyProgressPeriod = 125 * time.Millisecond
	// A round of notifications is followed by a pause of pausePerWatcher for each watcher of the
	// stream, and of at least minProgressPause.
	minProgressPause = 5 * time.Millisecond
	pausePerWatcher  = 250 * time.Microsecond
)

// earlyProgress decides when a watch stream reports new revisions without a request for each; see
// docs/internals/watch.md. Apart from request, it belongs to the goroutine that sends responses.
type earlyProgress struct {
	requested chan struct{}    // signaled after a progress request
	until     time.Time        // end of the period, or zero outside it
	pause     <-chan time.Time // end of the pause, or nil outside it
}

func (e *earlyProgress) request() {
	wait.Signal(e.requested)
}

// notify queues the notifications that are due.
func (e *earlyProgress) notify(w *watch.Stream) {
	if e.until.IsZero() || e.pause != nil {
		return
	}
	if time.Now().After(e.until) {
		e.until = time.Time{}
	} else if watchers := w.NotifyAdvance(); watchers > 0 {
		e.pause = time.After(max(minProgressPause, time.Duration(watchers)*pausePerWatcher))
	}
}
