package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// measureTenants measures how a flood in one logical cluster, and the loss of a machine, affect the
// clusters. etcd has no equivalent.
func measureTenants(ctx context.Context, s *session) error {
	const flood = "one logical cluster at 200 requests/s while another on the same machines floods"
	lines := []line{
		{Condition: flood, Metric: "p99 before the flood, ms", Format: "%.2f"},
		{Condition: flood, Metric: "p99 during the flood, ms", Format: "%.2f"},
		{Condition: flood, Metric: "ratio of the two", Format: "%.1f"},
		{Condition: flood, Metric: "elections", Format: "%.0f", AtMost: 0.5, Absolute: true},
		{Condition: flood, Metric: "flooder's requests/s", Format: "%.0f"},
		{
			Condition: fmt.Sprintf("%d logical clusters, one of three machines killed",
				killedClusters),
			Metric: "time until all have accepted a write, ms", Format: "%.0f", AtMost: 2000,
			Absolute: true,
		},
	}
	kvorum := []subject{s.tools.subject}
	return s.compareRuns(ctx, kvorum, s.runs, lines, func(sub subject) ([]float64, error) {
		values, err := s.floodNeighbor(ctx, sub)
		if err != nil {
			return nil, err
		}
		outage, err := s.killMachine(ctx, sub)
		return append(values, millis(outage)), err
	})
}

// floodNeighbor is the workload of measureFairness, with the two users in separate clusters.
func (s *session) floodNeighbor(ctx context.Context, sub subject) ([]float64, error) {
	t, err := s.startTenancy(ctx, sub, 2)
	defer t.stop()
	if err != nil {
		return nil, err
	}
	victim, err := t.beds[0].newGenerator(ctx, t.endpoints[0][1:2], 1)
	if err != nil {
		return nil, err
	}
	defer victim.close()
	flooder, err := t.beds[0].newGenerator(ctx, t.endpoints[1], floodConns)
	if err != nil {
		return nil, err
	}
	defer flooder.close()
	writes := putRequests(objectKeys(floodKeys), floodValueSize)
	if _, err := flooder.closedLoop(ctx, fillClients, floodKeys, writes); err != nil {
		return nil, err
	}
	quiet, err1 := victimTail(ctx, victim, s.steady)
	before, err2 := statusOf(ctx, t.endpoints[0][1])
	flooded, rate, err3 := victimTailInFlood(ctx, victim, flooder, s.steady)
	after, err4 := statusOf(ctx, t.endpoints[0][1])
	return []float64{
		millis(quiet), millis(flooded), float64(flooded) / float64(quiet),
		float64(after.GetRaftTerm() - before.GetRaftTerm()), rate,
	}, errors.Join(err1, err2, err3, err4)
}

// killMachine kills the first machine, and returns when the last cluster accepted a write.
func (s *session) killMachine(ctx context.Context, sub subject) (time.Duration, error) {
	t, err := s.startTenancy(ctx, sub, killedClusters)
	defer t.stop()
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()
	key, killed := []byte("key"), make(chan struct{})
	errs := make([]error, killedClusters)
	var writing sync.WaitGroup
	for i, endpoints := range t.endpoints {
		conn, err := dial(endpoints[1+i%2])
		if err == nil {
			defer conn.Close()
			err = putAt(ctx, conn, key)
		}
		if err != nil {
			return 0, err
		}
		writing.Go(func() {
			select {
			case <-killed:
			case <-ctx.Done():
			}
			for errs[i] = putAt(ctx, conn, key); errs[i] != nil && ctx.Err() == nil; {
				errs[i] = putAt(ctx, conn, key)
			}
		})
	}
	wait.For(ctx, clustersWarmUp)
	began := time.Now()
	err = t.beds[0].Members[0].Kill()
	close(killed)
	writing.Wait()
	return time.Since(began), errors.Join(append(errs, err)...)
}
