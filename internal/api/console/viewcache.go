package console

import (
	"context"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/member/monitor"
)

const (
	// interval is both the maximum age of a cached cluster view and the time between events of a
	// stream.
	interval = time.Second
	// getPromptly waits at most promptWait for a new view if the cached one is younger than
	// maxPromptAge.
	promptWait   = 100 * time.Millisecond
	maxPromptAge = 3 * time.Second
)

// viewCache shares one cluster view among all clients. It is safe for concurrent use.
type viewCache struct {
	collect func(context.Context) monitor.ClusterView

	mu   sync.Mutex // guards the fields below
	last monitor.ClusterView
	at   time.Time // when last was collected; zero if never
	// collected is closed when the collection in progress ends. It is nil if there is none.
	collected chan struct{}
}

func newViewCache(collect func(context.Context) monitor.ClusterView) *viewCache {
	return &viewCache{collect: collect}
}

// get returns the cached view, or collects a new one if it is older than interval. Concurrent
// callers wait for the same collection.
func (f *viewCache) get(ctx context.Context) (monitor.ClusterView, error) { return f.wait(ctx, 0) }

// getPromptly is like get, but returns the previous view if a collection takes long, as it does
// while a member hangs. All windows of a browser share six HTTP/1.1 connections to a member, which
// their status requests must not occupy.
func (f *viewCache) getPromptly(ctx context.Context) (monitor.ClusterView, error) {
	return f.wait(ctx, maxPromptAge)
}

func (f *viewCache) wait(ctx context.Context, maxAge time.Duration) (monitor.ClusterView, error) {
	f.mu.Lock()
	view, age := f.last, time.Since(f.at)
	if age >= interval && f.collected == nil {
		f.collected = make(chan struct{})
		// The view is shared, so one client's cancellation must not abort the collection.
		go f.runCollection(context.WithoutCancel(ctx))
	}
	collected := f.collected
	f.mu.Unlock()
	if age < interval {
		return view, nil
	}
	var fallback <-chan time.Time
	if age < maxAge {
		fallback = time.After(promptWait)
	}
	select {
	case <-collected:
	case <-fallback:
	case <-ctx.Done():
		return monitor.ClusterView{}, context.Cause(ctx)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.last, nil
}

func (f *viewCache) runCollection(ctx context.Context) {
	view := f.collect(ctx)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.last, f.at = view, time.Now()
	close(f.collected)
	f.collected = nil
}
