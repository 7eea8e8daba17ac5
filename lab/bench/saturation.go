package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kvorum/kvorum/hammer"
)

// Parameters of the workloads at saturation, as in etcd's benchmark tool.
const (
	manyClients, manyConns = 1000, 100
	keySize, keySpace      = 8, 100_000
	// maxStealFraction is the acceptable fraction of CPU steal during a run.
	maxStealFraction = 0.1
)

const rateMetric = "throughput, /s"

// saturationRow is a closed-loop workload. It runs on fresh clusters, so that the peak memory is
// its own.
type saturationRow struct {
	name, title           string
	clients, conns, total int
	// reads selects linearizable reads of one key instead of puts.
	reads bool
	// at is the first member that gets a connection, counted from the leader. It matters for a
	// single client, because a follower forwards writes.
	at int
	// minRate and maxCPU bound the ratios to etcd, unless they are zero.
	minRate, maxCPU float64
}

var saturationRows = []saturationRow{
	{name: "puts1", title: "puts, 1 client at the leader", clients: 1, conns: 1, total: 2000},
	{name: "puts1f", title: "puts, 1 client at a follower", clients: 1, conns: 1, total: 2000, at: 1},
	{
		name: "puts1000", title: "puts, 1000 clients", clients: manyClients, conns: manyConns,
		total: 100_000, minRate: 3, maxCPU: 0.25,
	},
	{
		name: "ranges1000", title: "linearizable ranges, 1000 clients", clients: manyClients,
		conns: manyConns, total: 100_000, reads: true, minRate: 2.2,
	},
}

func (r saturationRow) measure(ctx context.Context, s *session) error {
	beds, err := s.startAll(ctx, s.subjects, conditions{})
	if err != nil {
		return err
	}
	defer beds.stop()
	total := s.scaled(r.total)
	for name, b := range beds {
		err := b.fill(ctx, 1, 1, valueSize)
		if err == nil {
			_, err = r.run(ctx, b, total/4)
		}
		if err != nil {
			return fmt.Errorf("%s: warm-up: %w", name, err)
		}
	}
	return s.compare(ctx, []line{
		{Condition: r.title, Metric: rateMetric, Format: "%.0f", AtLeast: r.minRate},
		{Condition: r.title, Metric: serverCPUMetric, Format: "%.1f", AtMost: r.maxCPU},
		{Condition: r.title, Metric: clientCPUMetric, Format: "%.1f"},
		{Condition: r.title, Metric: "peak RSS, all members, MiB", Format: "%.0f", AtMost: 1},
	}, func(sub subject) ([]float64, error) {
		for {
			before, began := readHost(), time.Now()
			c, err := r.run(ctx, beds[sub.name], total)
			if stolen := readHost().stolenSince(before); err == nil && stolen > maxStealFraction {
				s.progress.step("%s: CPU steal was %.0f %% during the run", sub.name, 100*stolen)
				if s.progress.patience -= time.Since(began); s.progress.patience > 0 {
					continue
				}
			}
			return []float64{c.Throughput, c.cpuMicros, c.clientMicros, mib(c.peakBytes)}, err
		}
	})
}

// run returns when the members are idle again.
func (r saturationRow) run(ctx context.Context, b *testbed, total int) (cost, error) {
	endpoints, err := b.leaderFirst(ctx)
	if err != nil {
		return cost{}, err
	}
	g, err := b.newGenerator(ctx, endpoints[r.at:], r.conns)
	if err != nil {
		return cost{}, err
	}
	defer g.close()
	next := putRequests(binaryKeys(keySize, keySpace), valueSize)
	if r.reads {
		key := objectKeys(1)(0)
		next = getRequests(func(int) []byte { return key }, valueSize, false)
	}
	c, err := b.measureCost(func() (hammer.Figures, error) {
		return g.closedLoop(ctx, r.clients, total, next)
	})
	return c, errors.Join(err, b.awaitIdle(ctx))
}
