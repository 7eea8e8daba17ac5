package kubeload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// progressEvery is the interval between progress requests on each resource's watch. kube-apiserver
// sends one every 100 ms while a consistent list waits for the watch cache, which is assumed to be
// always true of pods.
var progressEvery = [events]time.Duration{time.Second, time.Second, 100 * time.Millisecond}

// drainPoll is the interval at which Stop checks whether the watches have caught up.
const drainPoll = 10 * time.Millisecond

// observers holds the watches and compactors of one run.
type observers struct {
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu          sync.Mutex // guards the fields below
	lag         *hdr.Histogram
	received    [APIServers][events]int64
	progress    int64
	compactions int
	err         error // the first failure of a watch or a compaction
}

// Start starts the API servers' watches and compactors, and waits until the watches are created. If
// it succeeds, Stop must be called.
func (c *Cluster) Start(ctx context.Context) error {
	key := []byte(c.Prefix + "compact_rev_key")
	reading, done := context.WithTimeout(ctx, c.Timeout)
	defer done()
	now, err := c.servers[0].conns[events].Range(reading, &pb.RangeRequest{Key: key})
	if err != nil {
		return fmt.Errorf("failed to read the current revision: %w", err)
	}
	o := &observers{lag: newHistogram()}
	ctx, o.cancel = context.WithCancel(context.WithoutCancel(ctx))
	c.observers = o
	var created sync.WaitGroup
	start := func(server int, w *watch) {
		created.Add(1)
		w.request.StartRevision = now.Header.GetRevision() + 1
		w.onCreated = sync.OnceFunc(created.Done)
		o.running.Go(func() {
			defer w.onCreated()
			if err := w.run(ctx, c.members, server); ctx.Err() == nil {
				o.fail(fmt.Errorf("the watch on %s failed: %w", w.request.Key, err))
			}
		})
	}
	for i, s := range c.servers {
		for r := range events {
			c.acknowledged[r].Store(0)
			start(i, c.watchCache(i, r))
		}
		start(i, &watch{
			request: &pb.WatchCreateRequest{Key: key}, onEvent: func(event) error { return nil },
			onProgress: func() {},
		})
		if s.compactRevision = now.Header.GetRevision(); c.CompactEvery > 0 {
			o.running.Go(func() { c.runCompactor(ctx, s, key) })
		}
	}
	defer context.AfterFunc(reading, func() {
		o.fail(fmt.Errorf("failed to create the watches: %w", reading.Err()))
		o.cancel()
	})()
	created.Wait()
	o.mu.Lock()
	err = o.err
	o.mu.Unlock()
	if err != nil {
		o.cancel()
		o.running.Wait()
	}
	return err
}

// errNoPrevious is the condition on which kube-apiserver discards a watch and lists again.
var errNoPrevious = errors.New("an update or delete event has no previous value")

// watchCache returns the watch that feeds an API server's cache of a resource.
func (c *Cluster) watchCache(server int, r resource) *watch {
	o, prefix := c.observers, c.appendDirectory(nil, r)
	return &watch{
		request: &pb.WatchCreateRequest{
			Key: prefix, RangeEnd: prefixEnd(prefix), PrevKv: true, ProgressNotify: true,
		},
		progressEvery: progressEvery[r],
		onProgress: func() {
			o.mu.Lock()
			defer o.mu.Unlock()
			o.progress++
		},
		onEvent: func(e event) error {
			if !e.hasPrevious && e.version != 1 {
				return errNoPrevious
			}
			now := int64(time.Since(c.base))
			o.mu.Lock()
			defer o.mu.Unlock()
			if sent, ok := stampOf(e.value); ok {
				record(o.lag, now-sent, 1)
			}
			o.received[server][r]++
			return nil
		},
	}
}

func (c *Cluster) runCompactor(ctx context.Context, s *apiServer, key []byte) {
	o := c.observers
	for wait.For(ctx, c.CompactEvery) {
		round, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.Timeout)
		compacted, err := s.compact(round, key)
		if cancel(); err != nil {
			o.fail(err)
		}
		if compacted {
			o.mu.Lock()
			o.compactions++
			o.mu.Unlock()
		}
	}
}

func (o *observers) fail(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.err = cmp.Or(o.err, err)
}

// EndWarmUp discards the watch lag and the compactions that were recorded so far.
func (c *Cluster) EndWarmUp() {
	o := c.observers
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lag.Reset()
	o.progress, o.compactions = 0, 0
}

// missingEvents returns the number of events that the watches have yet to receive, and whether any
// observer has failed.
func (c *Cluster) missingEvents() (missing int64, failed bool) {
	o := c.observers
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, received := range o.received {
		for r, n := range received {
			missing += max(c.acknowledged[r].Load()-n, 0)
		}
	}
	return missing, o.err != nil
}

// Stop waits up to Config.Timeout for the events of all acknowledged writes, stops the watches and
// compactors, and returns their measurements. The load must have ended.
func (c *Cluster) Stop() *Report {
	ctx, cancel := context.WithTimeout(context.Background(), c.Timeout)
	defer cancel()
	missing, failed := c.missingEvents()
	for missing > 0 && !failed && wait.For(ctx, drainPoll) {
		missing, failed = c.missingEvents()
	}
	o := c.observers
	o.cancel()
	o.running.Wait()
	r := &Report{
		Nodes: len(c.objects[nodes]), Pods: len(c.objects[pods]), WatchLag: latencyOf(o.lag),
		WatchEvents: o.lag.TotalCount(), MissingEvents: missing, ProgressResponses: o.progress,
		Compactions: o.compactions,
	}
	if o.err != nil {
		r.Error = o.err.Error()
	}
	return r
}
