package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/procfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/harness"
)

// anonInterval is the time between two samples of anonymous memory. The kernel records no peak.
const anonInterval = 20 * time.Millisecond

// watchAnon samples the anonymous memory (RssAnon) of the running members until stop is called.
// stop returns each member's peak in bytes, and fails if a member was never sampled.
func watchAnon(c *harness.Cluster) (stop func() ([]int64, error)) {
	watched := slices.Clone(c.Members)
	peaks := make([]int64, len(watched))
	read := func() {
		for i, m := range watched {
			if p, err := procfs.NewProc(m.PID()); err == nil {
				status, _ := p.NewStatus() // zero if the process has just exited
				peaks[i] = max(peaks[i], int64(status.RssAnon))
			}
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var sampler sync.WaitGroup
	sampler.Go(func() {
		for ; ctx.Err() == nil; wait.For(ctx, anonInterval) {
			read()
		}
		read()
	})
	return func() ([]int64, error) {
		cancel()
		sampler.Wait()
		if i := slices.Index(peaks, 0); i >= 0 {
			return nil, fmt.Errorf("failed to read the memory of %s from /proc", watched[i].Name)
		}
		return peaks, nil
	}
}

// footprint is a steady workload under which the members' memory is measured.
type footprint struct {
	title            string
	keys, size, rate int
	// kubernetes adds mutual TLS and a watcher of all keys at each member, and makes every second
	// request a linearizable get.
	kubernetes bool
	atMost     float64
	// periods is the length of the workload, in units of --memory-duration.
	periods time.Duration
}

var (
	objectsFootprint = footprint{
		title: "50,000 objects of 4 KiB, mTLS, 1000 requests/s", keys: 50_000, size: 4 << 10,
		rate: 1000, kubernetes: true, atMost: 1.25, periods: 1,
	}
	lightFootprint = footprint{
		title: "1000 keys, 500 puts/s", keys: 1000, size: valueSize, rate: 500, atMost: 1.5,
		periods: 3, // Kvorum's buffers fill slowly at this rate, so a short run would favor it
	}
)

const anonMetric = "peak anonymous memory of a member, MiB"

// measure records the highest peak of any member, from the start of a fresh cluster through the
// initial writes to the end of the workload.
func (f footprint) measure(ctx context.Context, s *session) error {
	lines := []line{{Condition: f.title, Metric: anonMetric, Format: "%.0f", AtMost: f.atMost}}
	return s.compare(ctx, lines, func(sub subject) ([]float64, error) {
		peaks, err := f.run(ctx, s, sub)
		if err != nil {
			return nil, err
		}
		return []float64{mib(slices.Max(peaks))}, nil
	})
}

func (f footprint) run(ctx context.Context, s *session, sub subject) ([]int64, error) {
	s.progress.step("%s: starting %s and writing the keys", f.title, sub.name)
	b, err := s.start(ctx, sub, conditions{tls: f.kubernetes})
	if err != nil {
		return nil, err
	}
	defer b.stop()
	stop := watchAnon(b.Cluster)
	if err = b.fill(ctx, fillClients, f.keys, f.size); err == nil {
		s.progress.step("%s: %s: running the workload for %v", f.title, sub.name,
			f.periods*s.steady)
		err = f.load(ctx, b, f.periods*s.steady)
	}
	peaks, sampleErr := stop()
	return peaks, errors.Join(err, sampleErr)
}

// load runs the steady workload. It fails if a request or a watch fails.
func (f footprint) load(ctx context.Context, b *testbed, duration time.Duration) error {
	ctx, fail := context.WithCancelCause(ctx)
	var watchers sync.WaitGroup
	defer watchers.Wait()
	defer fail(nil)
	keys := objectKeys(f.keys)
	next := putRequests(keys, f.size)
	if f.kubernetes {
		otherKeys := func(n int) []byte { return keys(n + f.keys/2) }
		next = alternating(next, getRequests(otherKeys, f.size, false))
		for _, endpoint := range b.Addresses() {
			watchers.Go(func() { fail(b.watchObjects(ctx, endpoint)) })
		}
	}
	g, err := b.newGenerator(ctx, b.Addresses(), latencyConns)
	if err != nil {
		return err
	}
	defer g.close()
	_, err = runWorkers(ctx, openLoop(f.rate, duration), g.sending(next))
	return err
}

// watchObjects receives the events of all objects, with previous values, until the watch fails or
// ctx is canceled.
func (b *testbed) watchObjects(ctx context.Context, endpoint string) error {
	conn, err := dial(endpoint, b.dialOptions()...)
	if err != nil {
		return err
	}
	defer conn.Close()
	stream, err := pb.NewWatchClient(conn).Watch(ctx)
	if err == nil {
		err = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
			CreateRequest: &pb.WatchCreateRequest{
				Key: []byte(objectPrefix), RangeEnd: []byte(objectPrefix + "\xff"), PrevKv: true,
			},
		}})
	}
	for err == nil {
		err = stream.RecvMsg(new(emptypb.Empty)) // The events are not decoded.
	}
	return fmt.Errorf("watch at %s: %w", endpoint, err)
}
