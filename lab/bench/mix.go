package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/hammer"
)

// Parameters of the Kubernetes mix: the requests of Kubernetes 1.38, from etcd's Go client.
const (
	mixPods, mixNodes, mixWorkers = 20_000, 5000, 250
	// mixLeaseBytes and mixEventBytes are the sizes of a node's lease and of an event.
	mixLeaseBytes, mixEventBytes = 400, 600
	// Every mixListEvery, a page of mixPageKeys pods is listed with RangeStream.
	mixListEvery, mixPageKeys = time.Second, 500
	// mixCompactEvery is the API server's compaction interval.
	mixCompactEvery = 5 * time.Minute
	// mixCheckKeys is the size of the pages with which an API server checks its cache.
	mixCheckKeys = 10_000
	// mixProgressEvery is the minimum time between an API server's progress requests.
	mixProgressEvery = 100 * time.Millisecond
	mixQuotaBytes    = 8 << 30

	mixPrefix                  = "/registry/"
	podPrefix, nodeLeasePrefix = mixPrefix + "pods/", mixPrefix + "leases/"
)

func podName(n int) string { return string(podKey(n)) }

func nodeLeaseKey(n int) string {
	return fmt.Sprintf("%skube-node-lease/node-%06d", nodeLeasePrefix, n)
}

// putAll writes the keys key(0) to key(count-1).
func (all etcdClients) putAll(ctx context.Context, count, size int, key func(int) string) error {
	var next atomic.Int64
	l := hammer.Load{Clients: fillClients, Requests: int64(count)}
	_, err := runWorkers(ctx, l, func(n int) hammer.ClientFunc {
		values := newObjectValues()
		return func(ctx context.Context) (string, error) {
			_, err := all.of(n).Put(ctx, key(int(next.Add(1))-1), values.next(size))
			return opPut, err
		}
	})
	return err
}

// mix is the Kubernetes mix on one cluster.
type mix struct {
	clients    etcdClients
	pods       int
	eventLease clientv3.LeaseID
	// revisions has the mod revision of each pod and node lease. Each belongs to one worker.
	revisions map[string]*int64
	// updates counts the writes that each member's watchers must receive, and events those that
	// they have received.
	updates, events atomic.Int64
	// created numbers the Kubernetes events.
	created atomic.Int64
	// caches has each client's watch of the pods during a run.
	caches []*watchCache
	// loaded is the length of all runs so far. After every compactEvery of it, the history is
	// compacted at nextCompaction, which is the revision of the previous such moment.
	loaded, compactEvery time.Duration
	nextCompaction       int64
}

// watchCache stands for an API server's cache of one resource, which has its own watch stream.
type watchCache struct {
	watcher clientv3.Watcher
	// reached is the revision of the watch, and awaited that of the latest read.
	reached, awaited atomic.Int64
	// read is signaled after a change of awaited.
	read chan struct{}
}

// run sends requests for a duration, next to the watches, lists and compactions. It then waits for
// the watch events. A rate of 0 is as fast as possible.
func (m *mix) run(ctx context.Context, rate int, d time.Duration) (hammer.Figures, error) {
	revision, err := m.revision(ctx)
	if err != nil {
		return hammer.Figures{}, err
	}
	ctx, fail := context.WithCancelCause(ctx)
	var background sync.WaitGroup
	defer background.Wait()
	defer fail(nil)
	m.caches = nil
	watching := clientv3.WithRequireLeader(ctx)
	for _, client := range m.clients {
		pods := &watchCache{watcher: clientv3.NewWatcher(client), read: make(chan struct{}, 1)}
		leases := &watchCache{watcher: clientv3.NewWatcher(client)}
		m.caches = append(m.caches, pods)
		background.Go(func() { fail(m.watch(watching, pods, podPrefix, revision+1)) })
		background.Go(func() { fail(m.watch(watching, leases, nodeLeasePrefix, revision+1)) })
		background.Go(func() { fail(pods.requestProgress(watching)) })
	}
	var periodic sync.WaitGroup
	var listErr, compactErr error
	periodic.Go(func() { listErr = m.listPages(ctx, d) })
	periodic.Go(func() { compactErr = m.compact(ctx, m.compactionTimes(d)) })
	figures, err := runWorkers(ctx, mixLoad(rate, d), m.newWorker)
	periodic.Wait()
	m.loaded += d
	if err := cmp.Or(err, listErr, compactErr); err != nil {
		return figures, err
	}
	return figures, cmp.Or(m.awaitEvents(ctx), context.Cause(ctx))
}

func mixLoad(rate int, duration time.Duration) hammer.Load {
	return hammer.Load{Clients: mixWorkers, Rate: float64(rate), Duration: duration}
}

// revision returns the cluster's current revision.
func (m *mix) revision(ctx context.Context) (int64, error) {
	resp, err := m.clients[0].Get(ctx, mixPrefix)
	if err != nil {
		return 0, err
	}
	return resp.Header.Revision, nil
}

// fill writes the pods and the node leases.
func (m *mix) fill(ctx context.Context) error {
	err := errors.Join(
		m.clients.putAll(ctx, m.pods, podBytes, podName),
		m.clients.putAll(ctx, mixNodes, mixLeaseBytes, nodeLeaseKey))
	if err != nil {
		return err
	}
	lease, err := m.clients[0].Grant(ctx, grantTTL)
	if err != nil {
		return err
	}
	m.eventLease = lease.ID
	all, err := m.clients[0].Get(ctx, mixPrefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil {
		return err
	}
	m.revisions = map[string]*int64{}
	for _, kv := range all.Kvs {
		m.revisions[string(kv.Key)] = &kv.ModRevision
	}
	m.nextCompaction = all.Header.Revision
	return nil
}

// newWorker returns a worker whose requests are 50% node leases, 30% pod updates, 10% new events
// and 10% reads of a pod. Writes are compare-and-swap transactions without a failure branch.
func (m *mix) newWorker(n int) hammer.ClientFunc {
	client, values := m.clients.of(n), newObjectValues()
	own := func(count int) int { return n + mixWorkers*values.random.IntN(count/mixWorkers) }
	return func(ctx context.Context) (string, error) {
		key, size := string(podKey(own(m.pods))), podBytes
		var options []clientv3.OpOption
		switch percent := values.random.IntN(100); {
		case percent < 10:
			return opGet, m.caches[n%len(m.caches)].get(ctx, client)
		case percent < 20:
			key = fmt.Sprintf("/registry/events/default/e-%d-%d", n, m.created.Add(1))
			size = mixEventBytes
			options = append(options, clientv3.WithLease(m.eventLease))
		case percent < 70:
			key, size = nodeLeaseKey(own(mixNodes)), mixLeaseBytes
		}
		revision, watched := m.revisions[key]
		if !watched {
			revision = new(int64)
		}
		resp, err := client.Txn(ctx).
			If(clientv3.Compare(clientv3.ModRevision(key), "=", *revision)).
			Then(clientv3.OpPut(key, values.next(size), options...)).Commit()
		if err != nil {
			return opPut, err
		}
		if !resp.Succeeded {
			return opPut, fmt.Errorf("%s no longer has revision %d", key, *revision)
		}
		if *revision = resp.Header.Revision; watched {
			m.updates.Add(1)
		}
		return opPut, nil
	}
}

// watch counts the events under a prefix until the watch fails or ctx is canceled.
func (m *mix) watch(ctx context.Context, c *watchCache, prefix string, from int64) error {
	defer c.watcher.Close()
	for resp := range c.watcher.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithRev(from),
		clientv3.WithProgressNotify()) {
		if err := resp.Err(); err != nil {
			return fmt.Errorf("the watch of %s failed: %w", prefix, err)
		}
		c.reached.Store(resp.Header.Revision)
		m.events.Add(int64(len(resp.Events)))
	}
	return fmt.Errorf("the watch of %s ended", prefix)
}

// get sends the requests of a consistent read from the cache. It does not wait for the watch,
// because the apiserver part measures that wait.
func (c *watchCache) get(ctx context.Context, client *clientv3.Client) error {
	resp, err := client.Get(ctx, strings.TrimSuffix(podPrefix, "/"), clientv3.WithLimit(1))
	if err != nil {
		return err
	}
	c.awaited.Store(resp.Header.Revision)
	select {
	case c.read <- struct{}{}:
	default:
	}
	return nil
}

// requestProgress requests progress while the watch is behind a read, until ctx is canceled.
func (c *watchCache) requestProgress(ctx context.Context) error {
	for ctx.Err() == nil {
		if c.reached.Load() >= c.awaited.Load() {
			select {
			case <-c.read:
			case <-ctx.Done():
			}
			continue
		}
		if err := c.watcher.RequestProgress(ctx); err != nil {
			return fmt.Errorf("failed to request progress: %w", err)
		}
		pause(ctx, mixProgressEvery)
	}
	return ctx.Err()
}

// awaitEvents returns an error unless the watchers catch up within drainMax.
func (m *mix) awaitEvents(ctx context.Context) error {
	want := m.updates.Load() * int64(len(m.clients))
	for began := time.Now(); m.events.Load() < want; pause(ctx, 10*time.Millisecond) {
		if ctx.Err() != nil || time.Since(began) > drainMax {
			return errors.Join(context.Cause(ctx),
				fmt.Errorf("the watchers received %d of %d events", m.events.Load(), want))
		}
	}
	return nil
}

// listPages lists pages of pods for a duration. Their number does not depend on a system's speed.
func (m *mix) listPages(ctx context.Context, d time.Duration) error {
	began := time.Now()
	for n := range d / mixListEvery {
		pause(ctx, time.Until(began.Add(n*mixListEvery)))
		_, err := listStream(ctx, m.clients.of(int(n)), podName(rand.IntN(m.pods)),
			clientv3.WithRange(clientv3.GetPrefixRangeEnd(podPrefix)),
			clientv3.WithLimit(mixPageKeys))
		if err != nil {
			return fmt.Errorf("failed to list pods: %w", err)
		}
	}
	return nil
}

// compactionTimes returns when the next run, of length d, compacts.
func (m *mix) compactionTimes(d time.Duration) (times []time.Duration) {
	for at := m.compactEvery - m.loaded%m.compactEvery; at <= d; at += m.compactEvery {
		times = append(times, at)
	}
	return times
}

// compact compacts at the given times from now. The API servers check their caches about as often,
// so that follows each compaction.
func (m *mix) compact(ctx context.Context, times []time.Duration) error {
	began := time.Now()
	for _, at := range times {
		pause(ctx, time.Until(began.Add(at)))
		resp, err := m.clients[0].Compact(ctx, m.nextCompaction)
		if err != nil {
			return fmt.Errorf("failed to compact: %w", err)
		}
		m.nextCompaction = resp.Header.Revision
		for _, client := range m.clients {
			for _, prefix := range []string{podPrefix, nodeLeasePrefix} {
				if err := checkCache(ctx, client, prefix, resp.Header.Revision); err != nil {
					return fmt.Errorf("failed to list %s: %w", prefix, err)
				}
			}
		}
	}
	return nil
}

// checkCache reads a whole resource at a revision, as an API server does to verify its cache.
func checkCache(ctx context.Context, c *clientv3.Client, prefix string, revision int64) error {
	for from := prefix; ; {
		page, err := listStream(ctx, c, from, clientv3.WithRev(revision),
			clientv3.WithRange(clientv3.GetPrefixRangeEnd(prefix)),
			clientv3.WithLimit(mixCheckKeys))
		if err != nil || !page.More {
			return err
		}
		from = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
	}
}
