package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/hammer"
	"github.com/kvorum/kvorum/internal/hammer/kubeload"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// Parameters of the Kubernetes mix, which is the workload of "kvorum hammer --profile kubernetes".
const (
	mixNodes, mixPodsPerNode, mixWorkers = 5000, 4, 250
	// mixCompactEvery is the API server's compaction interval.
	mixCompactEvery          = 5 * time.Minute
	mixQuotaBytes            = 8 << 30
	mixWarmUp, mixWarmUpRate = 3 * time.Second, 500
)

// mix is a cluster with the data of the mix. It serves all runs of a part, so that work which one
// run defers, such as Pebble's merges, is charged to a later one.
type mix struct {
	*kubeload.Cluster
	bed *testbed
	// clients list the pods for checkCaches.
	clients etcdClients
}

// prepareMix writes the data of the mix, and warms the cluster up. Its connections close when ctx
// is done.
func (s *session) prepareMix(ctx context.Context, name string, b *testbed) (*mix, error) {
	clients, err := b.connect(ctx)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, clients.close)
	// Each API server is beside one member, as with kubeadm.
	var conns []*client.Client
	var watched []*grpc.ClientConn
	for _, endpoint := range b.Addresses() {
		cfg := client.Config{Endpoints: []string{endpoint}, TLS: b.TLS}
		conn, err := client.Open(cfg)
		if err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, func() { _ = conn.Close() })
		conns = append(conns, conn)
		watched = append(watched, clients[len(watched)].ActiveConnection())
	}
	m := &mix{bed: b, clients: clients}
	m.Cluster = kubeload.New(kubeload.Config{
		Prefix: "/", PodsPerNode: mixPodsPerNode, PodBytes: podBytes, Timeout: driverTimeout,
		Lists: []string{kubeload.ListStream}, CompactEvery: mixCompactEvery,
	}, slices.Repeat(conns, kubeload.Connections/len(conns)), watched)
	nodes := s.scaled(mixNodes)
	s.progress.step("%s: writing %d nodes and %d pods", name, nodes, nodes*mixPodsPerNode)
	if err = m.Grow(ctx, nodes, func(int, int) {}); err == nil {
		_, err = m.run(ctx, mixWarmUpRate, mixWarmUp)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return m, nil
}

// run measures the mix until the members are idle again. A rate of 0 is as fast as possible.
func (m *mix) run(ctx context.Context, rate int, d time.Duration) (cost, error) {
	return m.bed.measureCost(func() (figures hammer.Figures, err error) {
		if err := m.Start(ctx); err != nil {
			return figures, err
		}
		checked := make(chan error, 1)
		go func() { checked <- m.checkCaches(ctx, d) }()
		figures, err = runWorkers(ctx, mixLoad(rate, d),
			func(n int) hammer.ClientFunc { return m.Client(n).Do })
		switch report := m.Stop(); {
		case report.Error != "":
			err = errors.Join(err, errors.New(report.Error))
		case report.MissingEvents > 0:
			err = errors.Join(err, fmt.Errorf("%d watch events are missing", report.MissingEvents))
		case report.Compactions < int((d-m.CompactEvery/4)/m.CompactEvery):
			err = errors.Join(err, fmt.Errorf("only %d compactions ran", report.Compactions))
		}
		return figures, errors.Join(err, <-checked, m.bed.awaitIdle(ctx))
	})
}

func mixLoad(rate int, duration time.Duration) hammer.Load {
	return hammer.Load{Clients: mixWorkers, Rate: float64(rate), Duration: duration}
}

// checkCaches lists all pods from each member at each compaction within d. An API server does that
// about as often to verify its cache, and it decides the peak of Kvorum's memory.
func (m *mix) checkCaches(ctx context.Context, d time.Duration) error {
	began := time.Now()
	for at := m.CompactEvery; at <= d; at += m.CompactEvery {
		wait.For(ctx, time.Until(began.Add(at)))
		for _, c := range m.clients {
			if _, err := listPods(ctx, c, listStream); err != nil {
				return fmt.Errorf("failed to list the pods: %w", err)
			}
		}
	}
	return nil
}
