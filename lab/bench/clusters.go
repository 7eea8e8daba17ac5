package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// Each cluster gets the traffic of an idle control plane.
const (
	idleWrites, idleWatches, idleValueSize = 5, 100, 1024
	// comparedClusters is the number of clusters of each system. Only Kvorum runs the others.
	comparedClusters, manyClusters, killedClusters = 30, 300, 100
	clustersWarmUp                                 = 5 * time.Second
)

// tenancy is a number of clusters of one system.
type tenancy struct {
	// beds has the root, or each of etcd's clusters.
	beds      []*testbed
	endpoints [][]string // by cluster
	created   []time.Duration
}

// startTenancy starts count clusters. The caller must call stop, even after an error.
func (s *session) startTenancy(ctx context.Context, sub subject, count int) (*tenancy, error) {
	t := new(tenancy)
	s.progress.step("%s: starting %d clusters", sub.name, count)
	for i := 0; i < count && (i == 0 || sub.name != kvorumName); i++ {
		c, err := s.start(ctx, sub, conditions{separateHosts: true})
		if err != nil {
			return t, err
		}
		t.beds = append(t.beds, c)
		if sub.name != kvorumName {
			t.endpoints = append(t.endpoints, c.Addresses())
		}
	}
	if sub.name == kvorumName {
		return t, t.createLogical(ctx, count)
	}
	return t, nil
}

func (t *tenancy) createLogical(ctx context.Context, count int) error {
	root, err := client.Open(client.Config{Endpoints: t.beds[0].Addresses()})
	if err != nil {
		return err
	}
	defer root.Close()
	free, err := procs.FreePorts(count)
	for i, address := range free {
		_, port, _ := net.SplitHostPort(address)
		number, _ := strconv.Atoi(port)
		began := time.Now()
		c, err := root.ClusterCreate(ctx, &clusterspb.ClusterCreateRequest{
			Settings: &clusterspb.ClusterSettings{Name: fmt.Sprint("c", i), Port: uint32(number)},
		}, nil, nil)
		if err != nil {
			return fmt.Errorf("failed to create cluster %d: %w", i, err)
		}
		t.created = append(t.created, time.Since(began))
		for i, u := range c.Endpoints {
			c.Endpoints[i] = u[len("http://"):]
		}
		t.endpoints = append(t.endpoints, c.Endpoints)
	}
	return err
}

func (t *tenancy) stop() {
	for _, c := range t.beds {
		c.stop()
	}
}

func (t *tenancy) usage() (sum procs.Usage, err error) {
	for _, c := range t.beds {
		u, failed := c.Usage()
		sum, err = sum.Add(u), errors.Join(err, failed)
	}
	return sum, err
}

// measureClusters compares the cost of lightly used clusters.
func measureClusters(ctx context.Context, s *session) error {
	lines := []line{
		{Metric: "resident memory of all processes, MiB", Format: "%.0f", AtMost: 0.25},
		{Metric: "CPU, % of a core", Format: "%.0f", AtMost: 0.5},
		{Metric: "acknowledged writes/s", Format: "%.0f"},
		{Metric: "watch events/s", Format: "%.0f"},
		{Metric: "p99 of a creation, ms", Format: "%.0f", AtMost: 1000, Absolute: true},
	}
	for i := range lines {
		lines[i].Condition = fmt.Sprintf("%d clusters, each with %d writes/s and %d watches",
			comparedClusters, idleWrites, idleWatches)
	}
	return s.compareRuns(ctx, s.subjects, 1, lines, func(sub subject) ([]float64, error) {
		return s.idleCost(ctx, sub, comparedClusters)
	})
}

// idleCost returns the values of measureClusters' lines.
func (s *session) idleCost(ctx context.Context, sub subject, count int) ([]float64, error) {
	t, err := s.startTenancy(ctx, sub, count)
	defer t.stop()
	if err != nil {
		return nil, err
	}
	s.progress.step("%s: measuring %d clusters", sub.name, count)
	var load idleLoad
	defer load.running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for i, endpoints := range t.endpoints {
		if err := load.add(ctx, endpoints[i%members], i, count); err != nil {
			return nil, err
		}
	}
	wait.For(ctx, clustersWarmUp)
	before, err1 := t.usage()
	began, writes, events := time.Now(), load.writes.Load(), load.events.Load()
	wait.For(ctx, s.steady)
	after, err2 := t.usage()
	seconds := time.Since(began).Seconds()
	values := []float64{
		float64(after.ResidentBytes) / (1 << 20),
		100 * (after.CPU - before.CPU).Seconds() / seconds,
		float64(load.writes.Load()-writes) / seconds, float64(load.events.Load()-events) / seconds,
	}
	if len(t.created) > 0 {
		values = append(values, millis(percentile(t.created, 99)))
	}
	return values, errors.Join(err1, err2, ctx.Err())
}

// idleLoad is the traffic of idle control planes. Each write matches one watch.
type idleLoad struct {
	running        sync.WaitGroup
	writes, events atomic.Int64
}

// add starts the traffic of cluster i of count. Their writes are spread evenly over time.
func (l *idleLoad) add(ctx context.Context, endpoint string, i, count int) error {
	conn, err := dial(endpoint)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	key := func(n int) []byte { return fmt.Appendf(nil, "/registry/%d", n%idleWatches) }
	watch, err := pb.NewWatchClient(conn).Watch(ctx)
	for n := 0; n < idleWatches && err == nil; n++ {
		err = watch.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
			CreateRequest: &pb.WatchCreateRequest{Key: key(n), PrevKv: true},
		}})
	}
	if err != nil {
		return fmt.Errorf("failed to watch %s: %w", endpoint, err)
	}
	l.running.Go(func() {
		for resp, err := watch.Recv(); err == nil; resp, err = watch.Recv() {
			l.events.Add(int64(len(resp.Events)))
		}
	})
	l.running.Go(func() {
		const interval = time.Second / idleWrites
		due := time.Now().Truncate(interval).Add(interval * time.Duration(i) / time.Duration(count))
		for n := 0; wait.For(ctx, time.Until(due.Add(time.Duration(n)*interval))); n++ {
			if putAt(ctx, conn, key(n)) == nil {
				l.writes.Add(1)
			}
		}
	})
	return nil
}

func putAt(ctx context.Context, conn *grpc.ClientConn, key []byte) error {
	_, err := pb.NewKVClient(conn).Put(ctx,
		&pb.PutRequest{Key: key, Value: sharedValues.append(nil, idleValueSize)})
	return err
}
