package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/harness"
)

// Parameters of the benchmark of a large database.
const (
	defaultRecoveryGB = 1.2
	// recoveryPageKeys is the size of the pages in which a starting API server lists all pods.
	recoveryPageKeys = 10_000
	// reconfigureMax limits the retries of a membership change. etcd rejects one until all members
	// have been connected for five seconds.
	reconfigureMax = time.Minute
	// trickleInterval is the time between writes while a member starts. In a cluster without any
	// writes, a new member of etcd 3.7.3 can keep failing to publish itself after its snapshot.
	trickleInterval = 200 * time.Millisecond
)

// listMethod reads a range with etcd's Go client.
type listMethod func(
	ctx context.Context, c *clientv3.Client, from string, options ...clientv3.OpOption,
) (*clientv3.GetResponse, error)

func listValues(
	ctx context.Context, c *clientv3.Client, from string, options ...clientv3.OpOption,
) (*clientv3.GetResponse, error) {
	return c.Get(ctx, from, options...)
}

func listKeys(
	ctx context.Context, c *clientv3.Client, from string, options ...clientv3.OpOption,
) (*clientv3.GetResponse, error) {
	return c.Get(ctx, from, append(options, clientv3.WithKeysOnly())...)
}

// listStream discards the values as they arrive, so that the client does not copy and retain them.
func listStream(
	ctx context.Context, c *clientv3.Client, from string, options ...clientv3.OpOption,
) (*clientv3.GetResponse, error) {
	stream, err := c.GetStream(ctx, from, options...)
	if err != nil {
		return nil, err
	}
	all := new(clientv3.GetResponse)
	for chunk := range stream {
		if err := chunk.Err(); err != nil {
			return nil, err
		}
		for _, kv := range chunk.Kvs {
			kv.Value = nil
		}
		all.Kvs, all.More = append(all.Kvs, chunk.Kvs...), chunk.More
		all.Header = cmp.Or(chunk.Header, all.Header)
	}
	return all, nil
}

// recovery is a cluster that holds many pods.
type recovery struct {
	*testbed
	clients etcdClients
	pods    int
}

// recoveryStep is a timed operation on a recovery.
type recoveryStep struct {
	metric string
	atMost float64
	// prepare, if set, is not timed.
	prepare, run func(*recovery, context.Context) error
}

// The first step of each sequence is prepared by a list, which fills the page cache.

var listSteps = []recoveryStep{
	{
		metric: "list all pods with RangeStream, s", atMost: 0.5,
		prepare: listingBy(listStream), run: listingBy(listStream),
	},
	{metric: "list all pods, s", atMost: 0.5, run: listingBy(listValues)},
	{metric: "list all keys, s", run: listingBy(listKeys)},
}

var recoverySteps = []recoveryStep{
	{
		metric: "save a snapshot, s", atMost: 0.5,
		prepare: listingBy(listStream), run: (*recovery).saveSnapshot,
	},
	{
		metric:  "restart a member after a kill, s",
		prepare: (*recovery).killFollower, run: (*recovery).startLast,
	},
	{
		metric: "replace a member, s", atMost: 1,
		prepare: (*recovery).swapFollower, run: (*recovery).startLast,
	},
}

func (s *session) linesOf(steps []recoveryStep) (lines []line) {
	for _, step := range steps {
		lines = append(lines, line{
			Condition: fmt.Sprintf("three members, %g GB of 12 KB pods", s.recoveryGB),
			Metric:    step.metric, Format: "%.2f", AtMost: step.atMost,
		})
	}
	return lines
}

// lists returns a part that measures the given list steps.
func lists(steps []recoveryStep) func(context.Context, *session) error {
	return func(ctx context.Context, s *session) error { return s.measureLists(ctx, steps) }
}

// measureLists keeps a cluster of each system running, so that their lists alternate within
// seconds. Over minutes, the speed of a virtual machine varies more than the systems differ.
func (s *session) measureLists(ctx context.Context, steps []recoveryStep) error {
	clusters := map[string]*recovery{}
	for _, sub := range s.subjects {
		r, err := s.startRecovery(ctx, sub, s.recoveryGB)
		if err != nil {
			return err
		}
		defer r.close()
		clusters[sub.name] = r
	}
	return s.compare(ctx, s.linesOf(steps), func(sub subject) ([]float64, error) {
		return clusters[sub.name].timeSteps(ctx, steps)
	})
}

// measureRecovery starts a new cluster for each run, because its steps replace a member.
func measureRecovery(ctx context.Context, s *session) error {
	return s.compare(ctx, s.linesOf(recoverySteps), func(sub subject) ([]float64, error) {
		r, err := s.startRecovery(ctx, sub, s.recoveryGB)
		if err != nil {
			return nil, err
		}
		defer r.close()
		return r.timeSteps(ctx, recoverySteps)
	})
}

// startRecovery starts a cluster and writes the pods. The caller must close the result.
func (s *session) startRecovery(
	ctx context.Context, sub subject, gigabytes float64,
) (r *recovery, err error) {
	r = &recovery{pods: int(gigabytes*1e9/podBytes) + 1}
	r.testbed, err = s.start(ctx, withQuota(sub, (3*gigabytes+2)*1e9), conditions{})
	if err != nil {
		return nil, err
	}
	if r.clients, err = r.connect(ctx); err == nil {
		s.progress.step("%s: %s: writing %d pods", s.part, sub.name, r.pods)
		err = r.clients.putAll(ctx, r.pods, podBytes, podName)
	}
	if err != nil {
		r.close()
		return nil, err
	}
	return r, nil
}

func (r *recovery) close() {
	r.clients.close()
	r.stop()
}

func (r *recovery) timeSteps(ctx context.Context, steps []recoveryStep) ([]float64, error) {
	var seconds []float64
	for _, step := range steps {
		took, err := r.timeStep(ctx, step)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", step.metric, err)
		}
		seconds = append(seconds, took.Seconds())
	}
	return seconds, nil
}

func (r *recovery) timeStep(ctx context.Context, step recoveryStep) (time.Duration, error) {
	err := r.awaitIdle(ctx)
	if err == nil && step.prepare != nil {
		err = step.prepare(r, ctx)
	}
	if err != nil {
		return 0, err
	}
	began := time.Now()
	err = step.run(r, ctx)
	return time.Since(began), err
}

// listingBy returns a step that lists all pods.
func listingBy(list listMethod) func(*recovery, context.Context) error {
	return func(r *recovery, ctx context.Context) error {
		listed, err := listPods(ctx, r.clients[0], list)
		if err == nil && listed != r.pods {
			return fmt.Errorf("listed %d of %d pods", listed, r.pods)
		}
		return err
	}
}

// listPods lists all pods in pages, at the revision of the first page.
func listPods(ctx context.Context, c *clientv3.Client, list listMethod) (listed int, err error) {
	for from, revision := podPrefix, int64(0); ; {
		resp, err := list(ctx, c, from, clientv3.WithLimit(recoveryPageKeys),
			clientv3.WithRange(clientv3.GetPrefixRangeEnd(podPrefix)), clientv3.WithRev(revision))
		if err != nil {
			return listed, err
		}
		if listed += len(resp.Kvs); !resp.More {
			return listed, nil
		}
		revision = cmp.Or(revision, resp.Header.Revision)
		from = string(resp.Kvs[len(resp.Kvs)-1].Key) + "\x00"
	}
}

// saveSnapshot downloads a snapshot. It discards the data, so that only the member is measured.
func (r *recovery) saveSnapshot(ctx context.Context) error {
	resp, err := r.clients[0].SnapshotWithVersion(ctx)
	if err != nil {
		return err
	}
	size, err := io.Copy(io.Discard, resp.Snapshot)
	if err == nil && size < int64(r.pods)*podBytes {
		err = fmt.Errorf("the snapshot has only %d bytes", size)
	}
	return errors.Join(err, resp.Snapshot.Close())
}

// placeLeader reorders the members and their clients, so that the leader has the given index.
func (r *recovery) placeLeader(ctx context.Context, at int) error {
	leader, err := r.findLeader(ctx)
	if err != nil {
		return err
	}
	r.Members[at], r.Members[leader] = r.Members[leader], r.Members[at]
	r.clients[at], r.clients[leader] = r.clients[leader], r.clients[at]
	return nil
}

// killFollower makes a follower the last member, and kills it.
func (r *recovery) killFollower(ctx context.Context) error {
	if err := r.placeLeader(ctx, 0); err != nil {
		return err
	}
	return r.Members[members-1].Kill()
}

func (r *recovery) swapFollower(ctx context.Context) error {
	if err := r.killFollower(ctx); err != nil {
		return err
	}
	return r.swapLast(ctx)
}

// swapLast removes the last member, which is down, and adds an empty one that has not been started.
func (r *recovery) swapLast(ctx context.Context) error {
	old, client := r.Members[members-1], r.clients[0]
	list, err := client.MemberList(ctx)
	if err != nil {
		return err
	}
	for _, m := range list.Members {
		if m.Name == old.Name {
			err = reconfigure(ctx, func() error {
				_, err := client.MemberRemove(ctx, m.ID)
				return err
			})
		}
	}
	if err := errors.Join(err, os.RemoveAll(old.Dir)); err != nil {
		return err
	}
	added, err := r.ConfigureJoiner(r.Members[:members-1]...)
	if err != nil {
		return err
	}
	r.Members = append(r.Members, added)
	return reconfigure(ctx, func() error {
		_, err := client.MemberAdd(ctx, []string{"http://" + added.Peer})
		return err
	})
}

func reconfigure(ctx context.Context, change func() error) error {
	poll := harness.Poll{Timeout: reconfigureMax, Interval: time.Second}
	return poll.Until(ctx, "a membership change", func(context.Context) error { return change() })
}

// startLast starts the last member, and waits until it serves a linearizable read.
func (r *recovery) startLast(ctx context.Context) error {
	m := r.Members[len(r.Members)-1]
	if err := m.Start(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	var writing sync.WaitGroup
	defer writing.Wait()
	defer cancel()
	writing.Go(func() {
		for wait.For(ctx, trickleInterval) {
			_, _ = r.clients[0].Put(ctx, "trickle", "") // firstRead detects a failed cluster
		}
	})
	if err := firstRead(ctx, m.Client); err != nil {
		return fmt.Errorf("%w; the log ends with:\n%s", err, m.LogTail())
	}
	return nil
}
