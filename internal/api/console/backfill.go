package console

import (
	"context"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/telemetry/diagnostics"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/archive"
)

const (
	// backfillTimeout limits one attempt to load revision times from the archive, and
	// backfillRetryInterval is the time between failed attempts. A request waits at most
	// backfillWait; a later request gets the result.
	backfillTimeout       = time.Minute
	backfillRetryInterval = time.Minute
	backfillWait          = 300 * time.Millisecond
)

// backfill loads the timestamps of the revisions that were created before the member started. It
// reads them from the archive once, on demand. A hung disk can block its goroutine forever.
type backfill struct {
	mu    sync.Mutex // guards the fields below
	began time.Time  // start of the latest attempt
	// ended is closed when the latest attempt has finished. It is nil before the first attempt.
	ended chan struct{}
	done  bool // an attempt has succeeded
}

// wait starts an attempt if one is due, and waits briefly for it.
func (r *backfill) wait(ctx context.Context, from archive.Store, to *diagnostics.Timeline) {
	r.mu.Lock()
	if r.isDue() {
		r.began, r.ended = time.Now(), make(chan struct{})
		go r.run(from, to, r.ended)
	}
	ended := r.ended
	r.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, backfillWait)
	defer cancel()
	wait.On(ctx, ended)
}

// isDue reports whether to start an attempt. r.mu must be held.
func (r *backfill) isDue() bool {
	if r.done || r.ended == nil {
		return !r.done
	}
	return wait.IsClosed(r.ended) && time.Since(r.began) >= backfillRetryInterval
}

func (r *backfill) run(from archive.Store, to *diagnostics.Timeline, ended chan struct{}) {
	defer close(ended)
	ctx, cancel := context.WithTimeout(context.Background(), backfillTimeout)
	defer cancel()
	catalog, err := archive.Load(ctx, from)
	if err != nil {
		return // the cluster view reports archive errors
	}
	if last := catalog.Last(); last != nil {
		to.Prepend(momentsOf(last))
	}
	r.mu.Lock()
	r.done = true
	r.mu.Unlock()
}

// momentsOf derives revision times from the names of the archive's log objects. While there are
// writes, that gives at least one time per minute. The times around a backward step of the clock
// may be wrong, so the result begins once the clock has passed its earlier maximum.
func momentsOf(h *archive.History) *diagnostics.Timeline {
	out, latest := new(diagnostics.Timeline), time.Time{}
	for _, l := range h.Logs {
		switch at := l.Last.Time; {
		case latest.Sub(at) > time.Second:
			out = new(diagnostics.Timeline)
		case l.Last.Label > 0 && !at.Before(latest):
			out.Record(at, int64(l.Last.Label))
			latest = at
		}
	}
	return out
}
