package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/kvorum/kvorum/hammer"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// Parameters of the benchmark of a large cluster that loses a member under load.
const (
	incidentRate, incidentP99Millis = 1000, 100
	// A request is retried after attemptTimeout, or attemptPause after an error.
	attemptTimeout, attemptPause    = 2 * time.Second, 10 * time.Millisecond
	nodeLeasePrefix, nodeLeaseBytes = "/registry/leases/kube-node-lease/node-", 400
	// incidentScale is the ratio between the two database sizes.
	incidentScale = 10
	// incidentPhaseMax limits each phase.
	incidentPhaseMax = 10 * time.Minute
)

// measureIncident records an incident at two database sizes, and how the costs grow between them.
func measureIncident(ctx context.Context, s *session) error {
	small := &incident{session: s, gigabytes: s.recoveryGB / incidentScale}
	large := &incident{session: s, gigabytes: s.recoveryGB}
	for _, i := range []*incident{small, large} {
		if err := i.run(ctx); err != nil {
			return err
		}
	}
	relative := fmt.Sprintf(", %% of that with %g GB", small.gigabytes)
	return errors.Join(
		large.report("server CPU"+relative, 100*large.cpuMicros/small.cpuMicros, 120),
		large.report("replace a member"+relative, 100*large.replaceSeconds/small.replaceSeconds,
			100*incidentScale))
}

// incident is a cluster with many pods, and a client that fails over between its members.
type incident struct {
	session   *session
	gigabytes float64
	*recovery
	client *clientv3.Client

	cpuMicros, replaceSeconds float64
}

// run records Kvorum's latency while the cluster compacts its history, loses its leader and
// replaces that member.
func (i *incident) run(ctx context.Context) (err error) {
	s := i.session
	if i.recovery, err = s.startRecovery(ctx, s.tools.subject, i.gigabytes); err != nil {
		return err
	}
	defer i.close()
	i.client, err = clientv3.New(clientv3.Config{Endpoints: i.Addresses(), Logger: zap.NewNop()})
	if err != nil {
		return err
	}
	defer i.client.Close()
	err = i.clients.putAll(ctx, (i.pods-1)/largeUpdated+1, podBytes,
		func(n int) string { return podName(n * largeUpdated) })
	if err == nil {
		err = i.steady(ctx)
	}
	if err == nil {
		err = i.during(ctx, "a compaction", i.compact)
	}
	if err == nil {
		err = i.during(ctx, "a leader kill", i.killLeader)
	}
	if err == nil {
		err = i.during(ctx, "a member replacement", i.replace)
	}
	return err
}

func (i *incident) steady(ctx context.Context) error {
	if err := i.awaitIdle(ctx); err != nil {
		return err
	}
	var c cost
	err := i.session.unthrottled(ctx, func() (err error) {
		c, err = i.measureCost(func() (hammer.Figures, error) {
			return runWorkers(ctx, mixLoad(incidentRate, i.session.steady), i.newWorker)
		})
		return err
	})
	if err != nil {
		return err
	}
	i.cpuMicros = c.cpuMicros
	return errors.Join(i.report("server CPU, µs per request", c.cpuMicros, 0),
		i.report("p99, ms", millis(c.Latency.P99), incidentP99Millis))
}

// report records a result. atMost is its target, or 0 for none.
func (i *incident) report(metric string, value, atMost float64) error {
	return i.session.recordAlone(fmt.Sprintf("three members, %g GB of 12 KB pods, %d requests/s",
		i.gigabytes, incidentRate), metric, value, atMost)
}

// during records the p99 of a load that starts a second before event. The load lasts until event
// has returned, and at least as long as the steady load.
func (i *incident) during(
	ctx context.Context, name string, event func(context.Context) error,
) error {
	loading, end := context.WithCancel(ctx)
	defer end()
	var finished atomic.Bool
	failure := make(chan error, 1)
	go func() {
		wait.For(loading, time.Second)
		failure <- event(loading)
		finished.Store(true)
	}()
	figures, err := runWorkersUntil(ctx, mixLoad(incidentRate, incidentPhaseMax), i.newWorker,
		func(elapsed time.Duration) bool { return finished.Load() && elapsed >= i.session.steady })
	end()
	if err := errors.Join(err, <-failure, ctx.Err()); err != nil {
		return fmt.Errorf("during %s: %w", name, err)
	}
	return i.report("p99 during "+name+", ms", millis(figures.Latency.P99), incidentP99Millis)
}

// newWorker returns a worker that updates node leases and pods, and reads pods. Its writes are
// plain puts, which are safe to retry.
func (i *incident) newWorker(int) hammer.ClientFunc {
	values := newObjectValues()
	return func(ctx context.Context) (string, error) {
		pod := podName(values.random.IntN(i.pods))
		kind, op := opGet, clientv3.OpGet(pod)
		if percent := values.random.IntN(100); percent < 30 {
			kind, op = opPut, clientv3.OpPut(pod, values.next(podBytes))
		} else if percent < 90 {
			lease := fmt.Sprint(nodeLeasePrefix, values.random.IntN(mixNodes))
			kind, op = opPut, clientv3.OpPut(lease, values.next(nodeLeaseBytes))
		}
		for {
			attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
			_, err := i.client.Do(attempt, op)
			cancel()
			if err == nil || !wait.For(ctx, attemptPause) {
				return kind, err
			}
		}
	}
}

// compact returns once all members have removed the compacted revisions.
func (i *incident) compact(ctx context.Context) error {
	now, err := i.client.Get(ctx, podName(0))
	if err == nil {
		_, err = i.client.Compact(ctx, now.Header.Revision)
	}
	for pending := slices.Clone(i.Members); err == nil && len(pending) > 0; err = ctx.Err() {
		wait.For(ctx, 100*time.Millisecond)
		pending = slices.DeleteFunc(pending, hasCompacted)
	}
	return err
}

// killLeader makes the leader the last member, and kills it.
func (i *incident) killLeader(ctx context.Context) error {
	if err := i.placeLeader(ctx, members-1); err != nil {
		return err
	}
	return i.Members[members-1].Kill()
}

func (i *incident) replace(ctx context.Context) error {
	if err := i.swapLast(ctx); err != nil {
		return err
	}
	began := time.Now()
	if err := i.startLast(ctx); err != nil {
		return err
	}
	i.replaceSeconds = time.Since(began).Seconds()
	return i.report("replace a member, s", i.replaceSeconds, 0)
}
