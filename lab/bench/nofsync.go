package main

import (
	"context"

	"github.com/kvorum/kvorum/hammer"
)

const (
	noFsyncTitle = "one member with `--unsafe-no-fsync`, one caller, puts of 2 KB"
	// noFsyncPuts is the length of a run, and noFsyncBytes the size of its values.
	noFsyncPuts, noFsyncBytes = 10_000, 2000
)

// measureNoFsync runs a member as envtest does.
func measureNoFsync(ctx context.Context, s *session) error {
	return s.compareRuns(ctx, s.subjects, toolPutFactor*s.runs, []line{
		{Condition: noFsyncTitle, Metric: rateMetric, Format: "%.0f", AtLeast: 1.2},
	}, func(sub subject) ([]float64, error) {
		b, err := s.start(ctx, withFlags(sub, "--unsafe-no-fsync"), conditions{oneMember: true})
		if err != nil {
			return nil, err
		}
		defer b.stop()
		clients, err := b.connect(ctx)
		if err != nil {
			return nil, err
		}
		defer clients.close()
		values, next := newObjectValues(), 0
		load := hammer.Load{Clients: 1, Requests: int64(s.scaled(noFsyncPuts))}
		figures, err := runWorkers(ctx, load, func(int) hammer.ClientFunc {
			return func(ctx context.Context) (string, error) {
				next++
				_, err := clients[0].Put(ctx, podName(next), values.next(noFsyncBytes))
				return opPut, err
			}
		})
		return []float64{figures.Throughput}, err
	})
}
