package main

import (
	"context"
	"fmt"
	"time"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/harness"
)

const (
	// densitySettle outlasts the time after which a cluster without writes counts as idle.
	densitySettle = 20 * time.Second
	// The number of clusters that write rises in densitySteps steps, each of densityWindow, until
	// less than keepsUp of their writes is acknowledged.
	densitySteps, densityWindow, keepsUp = 15, 8 * time.Second, 0.99
)

// measureDensity measures the cost of logical clusters without clients, and then how many of them
// can take the traffic of idle control planes.
func measureDensity(ctx context.Context, s *session) error {
	count := manyClusters
	if s.quick {
		count = densitySteps
	}
	t, err := s.startTenancy(ctx, s.tools.subject, count)
	defer t.stop()
	if err != nil {
		return err
	}
	s.progress.step("measuring %d idle clusters", count)
	wait.For(ctx, densitySettle)
	cpu, memory, err := busiestMember(ctx, t.beds[0].Members, s.steady)
	if err != nil {
		return err
	}
	writing, err := s.mostWriters(ctx, t.endpoints)
	if err != nil {
		return err
	}
	lines := []line{
		{Metric: "idle CPU of the busiest machine, % of a core", AtMost: 10, Absolute: true},
		{Metric: "idle resident memory of the largest machine, MiB"},
		{Metric: fmt.Sprintf("most that keep up with %d writes/s and %d watches each", idleWrites,
			idleWatches)},
		{Metric: "p99 of a creation, ms", AtMost: 1000, Absolute: true},
	}
	for i, value := range []float64{cpu, memory, writing, millis(percentile(t.created, 99))} {
		lines[i].Condition, lines[i].Format = fmt.Sprintf("%d logical clusters", count), "%.0f"
		lines[i].Values = map[string][]float64{kvorumName: {value}}
	}
	lines[0].Format = "%.1f"
	return s.record(lines...)
}

// busiestMember returns the highest use of any member during a period.
func busiestMember(
	ctx context.Context, all []*harness.Member, period time.Duration,
) (cpuPercent, memoryMiB float64, err error) {
	before := make([]procs.Usage, len(all))
	for i, m := range all {
		if before[i], err = m.Usage(); err != nil {
			return 0, 0, err
		}
	}
	wait.For(ctx, period)
	for i, m := range all {
		after, err := m.Usage()
		if err != nil {
			return 0, 0, err
		}
		cpuPercent = max(cpuPercent, 100*(after.CPU-before[i].CPU).Seconds()/period.Seconds())
		memoryMiB = max(memoryMiB, float64(after.ResidentBytes)/(1<<20))
	}
	return cpuPercent, memoryMiB, ctx.Err()
}

// mostWriters returns the largest number of clusters that keep up, while the rest is idle.
func (s *session) mostWriters(ctx context.Context, clusters [][]string) (float64, error) {
	var load idleLoad
	defer load.running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	step, most := len(clusters)/densitySteps, 0
	for ; most < len(clusters); most += step {
		for i := most; i < most+step; i++ {
			slot := i%step*densitySteps + i/step // spreads each step's writes over time
			if err := load.add(ctx, clusters[i][i%members], slot, len(clusters)); err != nil {
				return 0, err
			}
		}
		wait.For(ctx, time.Second)
		began, writes := time.Now(), load.writes.Load()
		wait.For(ctx, min(densityWindow, s.steady))
		rate := float64(load.writes.Load()-writes) / time.Since(began).Seconds()
		s.progress.step("%d clusters: %.0f writes/s", most+step, rate)
		if rate < keepsUp*float64((most+step)*idleWrites) {
			break
		}
	}
	return float64(most), ctx.Err()
}
