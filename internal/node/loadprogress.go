package node

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/api/etcdhttp"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// progressInterval is the delay before a member that is loading a long history first reports its
// progress, and the retry interval suggested to probes. The interval between log messages doubles,
// up to maxProgressInterval.
const progressInterval, maxProgressInterval = 2 * time.Second, 16 * time.Second

// loadProgress tracks how much of its key history a starting member has loaded.
type loadProgress struct {
	records, all atomic.Int64
	stop         context.CancelFunc
	running      sync.WaitGroup
}

// startLoadProgress starts reporting progress to the log and to health probes. The caller must call
// end before it passes the listeners on.
func startLoadProgress(l *listeners, log *slog.Logger) *loadProgress {
	r := &loadProgress{}
	ctx, stop := context.WithCancel(context.Background())
	r.stop = stop
	r.running.Go(func() { r.run(ctx, l, log) })
	return r
}

func (r *loadProgress) end() {
	r.stop()
	r.running.Wait()
}

func (r *loadProgress) run(ctx context.Context, l *listeners, log *slog.Logger) {
	ticker := time.Tick(progressInterval)
	for tick, next := 1, 1; wait.On(ctx, ticker); tick++ {
		records, all := r.records.Load(), r.all.Load()
		if all == 0 {
			next = tick + 1
			continue // the delay is not caused by loading the history
		}
		if tick == next {
			log.Warn("loading key history; the member will serve requests when this completes",
				"changes", records, "of", all)
			next += min(tick, int(maxProgressInterval/progressInterval))
		}
		l.serveProbes(etcdhttp.Waiting{
			Reason: fmt.Sprintf("the member is loading its key history (%d of %d changes) and is "+
				"not ready yet", records, all),
			Again: progressInterval,
		}, log)
	}
}

// callback returns a function that records the progress, and that aborts the loading if ctx is
// canceled.
func (r *loadProgress) callback(ctx context.Context) func(records, all int) error {
	return func(records, all int) error {
		r.records.Store(int64(records))
		r.all.Store(int64(all))
		return ctx.Err()
	}
}
