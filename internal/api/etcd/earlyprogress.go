package etcd

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/peer"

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

// reportRevisionRead passes on a read that can serve only to learn the current revision.
func reportRevisionRead(
	ctx context.Context, to WatchService, req *pb.RangeRequest, resp *pb.RangeResponse,
) {
	isCurrent := !req.Serializable && req.Revision == 0
	if isCurrent && len(req.RangeEnd) == 0 && len(resp.Kvs) == 0 {
		to.RevisionRead(connectionOf(ctx), req.Key, resp.Header.GetRevision())
	}
}

// connectionOf returns a value that is the same for all calls of one client connection, or nil.
func connectionOf(ctx context.Context) any {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return nil
	}
	return p
}

// earlyProgress decides when a watch stream reports new revisions without a request for each; see
// docs/internals/watch.md. Apart from request, it belongs to the goroutine that sends responses.
type earlyProgress struct {
	requested chan struct{}    // signaled after a progress request; nil if that has no effect
	until     time.Time        // end of the period, or zero outside it
	pause     <-chan time.Time // end of the pause, or nil outside it
}

func newEarlyProgress(ctx context.Context) *earlyProgress {
	// A client with several endpoints reads at members that do not have its watch, so it can only
	// be notified of every revision. That would stall etcd's cache package, which discards a
	// notification that is one revision ahead. Its stream never requires a leader, whereas that of
	// the Kubernetes API server always does.
	if !requiresLeader(ctx) {
		return &earlyProgress{}
	}
	return &earlyProgress{requested: make(chan struct{}, 1)}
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
