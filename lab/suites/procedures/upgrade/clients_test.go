package upgrade

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/load"
)

const (
	writers = 6
	// requestMax is the deadline for one request.
	requestMax = 10 * time.Second
)

func connect(c *harness.Cluster) *clientv3.Client {
	return harness.Connect(c.T, clientv3.Config{Endpoints: c.Endpoints()})
}

// startWriters starts clients that each put their own keys in sequence. A put may be retried once.
func startWriters(c *harness.Cluster) *load.Writes {
	var puts [writers]load.WriteFunc
	for i := range puts {
		puts[i] = load.Puts("", connect(c))
	}
	attempt := func(ctx context.Context, writer, n int) (load.Write, error) {
		ctx, cancel := context.WithTimeout(ctx, requestMax)
		defer cancel()
		return puts[writer](ctx, writer, n)
	}
	return load.Start(c.Ctx, c.T, load.Config{
		Writers: writers, Timeout: 2 * requestMax, Drain: true,
		Write: func(ctx context.Context, writer, n int) (load.Write, error) {
			w, err := attempt(ctx, writer, n)
			if err != nil {
				c.T.Logf("put %d of writer %d failed; retrying: %v", n, writer, err)
				w, err = attempt(ctx, writer, n)
				w.Retried = true
			}
			return w, err
		},
	})
}

// watcher watches all keys.
type watcher struct {
	admin *clientv3.Client
	ended chan error
	// revision is the latest that the watcher has received.
	revision atomic.Int64
}

func startWatcher(c *harness.Cluster) *watcher {
	w := &watcher{admin: connect(c), ended: make(chan error, 1)}
	events := connect(c).Watch(c.Ctx, "", clientv3.WithPrefix(), clientv3.WithRev(1))
	go func() { w.ended <- w.follow(events) }()
	return w
}

// compact compacts the history up to the watcher's revision. This loses nothing that the test
// needs, because each key is written once.
func (w *watcher) compact(c *harness.Cluster) {
	ctx, cancel := context.WithTimeout(c.Ctx, c.Poll.Timeout)
	defer cancel()
	_, err := w.admin.Compact(ctx, w.revision.Load())
	must(c.T, err)
}

// last is the key that tells the watcher to stop.
const last = "last"

// follow checks that each writer's keys arrive in order. A retried key may arrive twice.
func (w *watcher) follow(events clientv3.WatchChan) error {
	var next [writers]int
	for resp := range events {
		if err := resp.Err(); err != nil {
			return fmt.Errorf("watch: %w", err)
		}
		for _, e := range resp.Events {
			var i, n int
			if string(e.Kv.Key) == last {
				return nil
			}
			if _, err := fmt.Sscanf(string(e.Kv.Key), "%d/%d", &i, &n); err != nil {
				return err
			}
			if n > next[i] {
				return fmt.Errorf("watch: %s arrived before key %d", e.Kv.Key, next[i])
			}
			next[i] = max(next[i], n+1)
			w.revision.Store(e.Kv.ModRevision)
		}
	}
	return errors.New("the watch ended")
}

// finish checks that the watcher has received all keys.
func (w *watcher) finish(c *harness.Cluster) {
	ctx, cancel := context.WithTimeout(c.Ctx, c.Poll.Timeout)
	defer cancel()
	_, err := w.admin.Put(ctx, last, last)
	must(c.T, err)
	select {
	case err := <-w.ended:
		must(c.T, err)
	case <-ctx.Done():
		c.T.Error("the watcher did not receive the last key")
	}
}
