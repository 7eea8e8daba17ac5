package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/hammer"
)

// Parameters of the Kubernetes mix, which etcd's Go client sends over mutual TLS.
const (
	mixPods, mixNodes, mixWorkers = 20_000, 5000, 250
	// mixLeaseBytes and mixEventBytes are the sizes of a node's lease and of an event.
	mixLeaseBytes, mixEventBytes = 400, 600
	// Every mixListEvery, a page of mixPageKeys pods is listed, in turn with values, as a stream
	// and with keys only.
	mixListEvery, mixPageKeys = time.Second, 500
	// Every mixCompactEvery, the history before the previous such moment is compacted.
	mixCompactEvery = 10 * time.Second
	// mixWarmUp includes the first compaction, which has nothing to remove, and the second. It ends
	// between two compactions, so that a measurement of whole intervals includes one for each.
	mixWarmUp = mixCompactEvery * 5 / 2
	// mixMergeCycle is long enough to include Pebble's deferred merges at 1000 requests/s.
	mixMergeCycle = 2 * time.Minute
	mixQuotaBytes = 8 << 30

	mixPrefix                  = "/registry/"
	podPrefix, nodeLeasePrefix = mixPrefix + "pods/", mixPrefix + "leases/"
)

func podName(n int) string { return string(podKey(n)) }

func nodeLeaseKey(n int) string {
	return fmt.Sprintf("%skube-node-lease/node-%06d", nodeLeasePrefix, n)
}

// measureMix records the cost of the Kubernetes mix at the rates of real clusters.
func measureMix(ctx context.Context, s *session) error {
	for _, rate := range s.mixRates {
		title := fmt.Sprintf("Kubernetes mix, 12 KB pods, %d requests/s", rate)
		err := s.compare(ctx, []line{
			{Condition: title, Metric: "server CPU, µs per request", Format: "%.0f", AtMost: 0.5},
			{Condition: title, Metric: "disk writes, KB per request", Format: "%.1f", AtMost: 0.5},
			{Condition: title, Metric: "median latency, ms", Format: "%.2f", AtMost: 1},
			{Condition: title, Metric: "99th percentile, ms", Format: "%.2f", AtMost: 1},
			{Condition: title, Metric: rateMetric, Format: "%.0f"}, // lower under overload
		}, func(sub subject) ([]float64, error) {
			r, err := s.runMix(ctx, sub, rate)
			return []float64{
				r.cpuMicros, r.writtenKB, millis(r.Latency.P50), millis(r.Latency.P99),
				r.Throughput,
			}, err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// measureSaturatedMix records the throughput of the Kubernetes mix. The client's CPU use shows how
// much of the machine was left for the members.
func measureSaturatedMix(ctx context.Context, s *session) error {
	const title = "Kubernetes mix, 12 KB pods, saturated"
	return s.compare(ctx, []line{
		{Condition: title, Metric: rateMetric, Format: "%.0f", AtLeast: 4},
		{Condition: title, Metric: "server CPU, µs per request", Format: "%.0f"},
		{Condition: title, Metric: "client CPU, µs per request", Format: "%.0f"},
		{Condition: title, Metric: anonMetric, Format: "%.0f", AtMost: 1},
	}, func(sub subject) ([]float64, error) {
		r, err := s.runMix(ctx, sub, 0)
		return []float64{r.Throughput, r.cpuMicros, r.clientMicros, r.anonMiB}, err
	})
}

// measureLargePuts records the throughput of 64 KiB puts from etcd's Go client.
func measureLargePuts(ctx context.Context, s *session) error {
	const title, workers = "puts of 64 KiB, etcd's Go client", 100
	return s.compare(ctx, []line{
		{Condition: title, Metric: rateMetric, Format: "%.0f", AtLeast: 2},
		{Condition: title, Metric: "server CPU, µs per request", Format: "%.0f"},
		{Condition: title, Metric: "disk writes, KB per request", Format: "%.1f"},
	}, func(sub subject) ([]float64, error) {
		b, err := s.start(ctx, withQuota(sub, mixQuotaBytes), conditions{})
		if err != nil {
			return nil, err
		}
		defer b.stop()
		clients, err := b.connect(ctx)
		if err != nil {
			return nil, err
		}
		defer clients.close()
		l := hammer.Load{Clients: workers, Requests: int64(s.scaled(10_000))}
		newWorker := func(n int) hammer.ClientFunc {
			values := newObjectValues()
			return func(ctx context.Context) (string, error) {
				key := string(podKey(values.random.IntN(largeValueKeys)))
				_, err := clients.of(n).Put(ctx, key, values.next(largeValue))
				return opPut, err
			}
		}
		r, err := b.measureCost(func() (hammer.Figures, error) {
			return runWorkers(ctx, l, newWorker)
		})
		return []float64{r.Throughput, r.cpuMicros, r.writtenKB}, err
	})
}

// scaled returns n, or a tenth of it with --quick.
func (s *session) scaled(n int) int {
	if s.quick {
		return n / 10
	}
	return n
}

// cost is the result of a load. CPU time and disk writes are per request, for all members together.
type cost struct {
	hammer.Figures
	cpuMicros, clientMicros, writtenKB, anonMiB float64
}

func (b *testbed) measureCost(load func() (hammer.Figures, error)) (c cost, err error) {
	usageBefore, err1 := b.Usage()
	writtenBefore, err2 := writtenBytes(b.Members...)
	own := ownCPU()
	c.Figures, err = load()
	usage, err3 := b.Usage()
	written, err4 := writtenBytes(b.Members...)
	if err := errors.Join(err, err1, err2, err3, err4); err != nil {
		return c, err
	}
	n := float64(c.Done)
	c.cpuMicros = (usage.CPU - usageBefore.CPU).Seconds() * 1e6 / n
	c.clientMicros, c.writtenKB = (ownCPU()-own).Seconds()*1e6/n, (written-writtenBefore)/1e3/n
	return c, nil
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
}

// runMix runs the mix on a fresh cluster, as fast as possible if rate is 0.
func (s *session) runMix(ctx context.Context, sub subject, rate int) (c cost, err error) {
	b, err := s.start(ctx, withQuota(sub, mixQuotaBytes), conditions{tls: true})
	if err != nil {
		return c, err
	}
	defer b.stop()
	m := &mix{pods: s.scaled(mixPods)}
	if m.clients, err = b.connect(ctx); err != nil {
		return c, err
	}
	defer m.clients.close()
	revision, err := m.fill(ctx)
	if err == nil {
		err = b.awaitIdle(ctx)
	}
	if err != nil {
		return c, err
	}
	err = m.during(ctx, revision, func(ctx context.Context) error {
		if _, err := m.run(ctx, rate, mixWarmUp); err != nil {
			return err
		}
		stop := watchAnon(b.Cluster)
		c, err = b.measureCost(func() (hammer.Figures, error) {
			defersMerges := sub.name == kvorumName && rate > 0 && !s.quick
			return m.run(ctx, rate, mixDuration(s.steady, defersMerges))
		})
		peaks, sampleErr := stop()
		if err := errors.Join(err, sampleErr); err != nil {
			return err
		}
		c.anonMiB = mib(slices.Max(peaks))
		return nil
	})
	return c, err
}

// mixDuration extends a duration to whole cycles of background work.
func mixDuration(d time.Duration, defersMerges bool) time.Duration {
	cycle := mixCompactEvery
	if defersMerges {
		cycle = mixMergeCycle
	}
	return (d + cycle - 1).Truncate(cycle)
}

// run sends requests for a duration, and waits for their watch events.
func (m *mix) run(ctx context.Context, rate int, d time.Duration) (hammer.Figures, error) {
	figures, err := runWorkers(ctx, mixLoad(rate, d), m.newWorker)
	if err != nil {
		return figures, err
	}
	return figures, m.awaitEvents(ctx)
}

func mixLoad(rate int, duration time.Duration) hammer.Load {
	return hammer.Load{Clients: mixWorkers, Rate: float64(rate), Duration: duration}
}

// during runs the watches, lists and compactions from a revision on, while load runs the workers.
func (m *mix) during(ctx context.Context, revision int64, load func(context.Context) error) error {
	ctx, fail := context.WithCancelCause(ctx)
	var background sync.WaitGroup
	defer background.Wait()
	defer fail(nil)
	for _, client := range m.clients {
		for _, prefix := range []string{podPrefix, nodeLeasePrefix} {
			background.Go(func() { fail(m.watch(ctx, client, prefix, revision+1)) })
		}
	}
	background.Go(func() { fail(m.listPages(ctx)) })
	background.Go(func() { fail(m.compact(ctx, revision)) })
	if err := load(ctx); err != nil {
		return err
	}
	return context.Cause(ctx)
}

// fill writes the pods and the node leases, and returns the revision after that.
func (m *mix) fill(ctx context.Context) (revision int64, err error) {
	err = errors.Join(
		m.clients.putAll(ctx, m.pods, podBytes, podName),
		m.clients.putAll(ctx, mixNodes, mixLeaseBytes, nodeLeaseKey))
	if err != nil {
		return 0, err
	}
	lease, err := m.clients[0].Grant(ctx, grantTTL)
	if err != nil {
		return 0, err
	}
	m.eventLease = lease.ID
	all, err := m.clients[0].Get(ctx, mixPrefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil {
		return 0, err
	}
	m.revisions = map[string]*int64{}
	for _, kv := range all.Kvs {
		m.revisions[string(kv.Key)] = &kv.ModRevision
	}
	return all.Header.Revision, nil
}

// newWorker returns a worker whose requests are 50% node leases, 30% pod updates, 10% new events
// and 10% reads of a pod. Writes are compare-and-swap transactions, as in an API server.
func (m *mix) newWorker(n int) hammer.ClientFunc {
	client, values := m.clients.of(n), newObjectValues()
	own := func(count int) int { return n + mixWorkers*values.random.IntN(count/mixWorkers) }
	return func(ctx context.Context) (string, error) {
		key, size := string(podKey(own(m.pods))), podBytes
		var options []clientv3.OpOption
		switch percent := values.random.IntN(100); {
		case percent < 10:
			_, err := client.Get(ctx, key)
			return opGet, err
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
			Then(clientv3.OpPut(key, values.next(size), options...)).
			Else(clientv3.OpGet(key)).Commit()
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
func (m *mix) watch(ctx context.Context, client *clientv3.Client, prefix string, from int64) error {
	for resp := range client.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithPrevKV(),
		clientv3.WithRev(from), clientv3.WithProgressNotify()) {
		if err := resp.Err(); err != nil {
			return fmt.Errorf("the watch of %s failed: %w", prefix, err)
		}
		m.events.Add(int64(len(resp.Events)))
	}
	return fmt.Errorf("the watch of %s ended", prefix)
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

// listPages lists pages of pods until a request fails or ctx is canceled.
func (m *mix) listPages(ctx context.Context) error {
	values := newObjectValues()
	for n := 0; ; n++ {
		pause(ctx, mixListEvery)
		list := []listMethod{listValues, listStream, listKeys}[n%3]
		_, err := list(ctx, m.clients.of(n/3), string(podKey(values.random.IntN(m.pods))),
			clientv3.WithRange(clientv3.GetPrefixRangeEnd(podPrefix)),
			clientv3.WithLimit(mixPageKeys))
		if err != nil {
			return fmt.Errorf("failed to list pods: %w", err)
		}
	}
}

// compact compacts periodically until a request fails or ctx is canceled.
func (m *mix) compact(ctx context.Context, revision int64) error {
	for {
		pause(ctx, mixCompactEvery)
		resp, err := m.clients[0].Compact(ctx, revision)
		if err != nil {
			return fmt.Errorf("failed to compact: %w", err)
		}
		revision = resp.Header.Revision
	}
}
