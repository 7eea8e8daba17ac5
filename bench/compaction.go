package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/cli/devcluster/procs"
)

// Parameters of the compaction benchmark.
const (
	compactedRevisions      = 1_000_000
	compactedRevisionsQuick = 100_000
	// All revisions are written to compactedKeys keys, so compaction removes nearly all of them.
	compactedKeys = 10_000
	// compactionEvery is the interval between a client's puts, for 2000 puts per second in total.
	compactionEvery = leaseClients * time.Second / 2000
	// compactionTime is the measurement window before a compaction, and the minimum window from its
	// start. In a 10 s window, a single 100 ms stall would determine the p99.
	compactionTime      = 40 * time.Second
	compactionTimeQuick = 4 * time.Second
	compactionMax       = 3 * time.Minute
)

// measureWithCompaction measures fixed-rate puts before and during the compaction of a million
// revisions.
func measureWithCompaction(ctx context.Context, s *session) error {
	revisions, window := compactedRevisions, compactionTime
	if s.quick {
		revisions, window = compactedRevisionsQuick, compactionTimeQuick
	}
	fill := puts(manyClients, manyConns, revisions, keySize, compactedKeys, valueSize)
	without, with := map[string][]sample{}, map[string][]sample{}
	measure := func(sub subject) error {
		defer os.RemoveAll(s.partDir())
		f, err := startFleet(ctx, s.partDir(), members, []subject{sub}, s.progress)
		if err != nil {
			return err
		}
		defer f.stop()
		c := f.clusters[sub.name]
		for n := range s.runs {
			if _, err := fill.run(ctx, s.tools.load, c, c.Endpoints()); err != nil {
				return err
			}
			if _, err := f.settle(ctx); err != nil {
				return err
			}
			before, during, err := putAndCompact(ctx, c, window)
			if err != nil {
				return err
			}
			s.progress.step("%s, %s: run %d: p99 %.2f ms before, %.2f ms during", s.part, sub.name,
				n+1, millis(before.P99), millis(during.P99))
			without[sub.name] = append(without[sub.name], before)
			with[sub.name] = append(with[sub.name], during)
		}
		return nil
	}
	for _, sub := range s.subjects {
		if err := measure(sub); err != nil {
			return fmt.Errorf("%s: %w", sub.name, err)
		}
	}
	title := fmt.Sprintf("2000 puts/s during compaction of %d revisions", revisions)
	p99 := p99Column.relative(title, "the baseline", with, without)
	p99.AtMost = 1.1
	return s.record(append(contrast(title, without, with), p99)...)
}

// putAndCompact measures puts for one window, and again during a compaction, for at least one
// window.
func putAndCompact(
	ctx context.Context, c *procs.Cluster, window time.Duration,
) (before, while sample, err error) {
	ctx, cancel := context.WithTimeout(ctx, compactionMax)
	defer cancel()
	conn, err := dial(c.Endpoints()[0])
	if err != nil {
		return before, while, err
	}
	defer conn.Close()
	p := newPutter(ctx, c.Endpoints(), compactionEvery)
	defer p.stop()
	pause(ctx, time.Second) // Let the connections warm up.
	before, err = p.during(c, func() error {
		pause(ctx, window)
		return ctx.Err()
	})
	if err != nil {
		return before, while, err
	}
	kv := pb.NewKVClient(conn)
	while, err = p.during(c, func() error {
		least := time.Now().Add(window)
		now, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte(rangeKey)})
		if err != nil {
			return err
		}
		if _, err := kv.Compact(ctx, &pb.CompactionRequest{
			Revision: now.Header.Revision, Physical: true,
		}); err != nil {
			return fmt.Errorf("compact: %w", err)
		}
		pause(ctx, time.Until(least))
		return ctx.Err()
	})
	return before, while, err
}

// during returns a sample of the puts scheduled while do runs.
func (p *putter) during(c *procs.Cluster, do func() error) (s sample, err error) {
	used, err := c.Usage()
	if err != nil {
		return s, err
	}
	from := time.Now()
	err = do()
	to := time.Now()
	now, err2 := c.Usage()
	p.mu.Lock()
	defer p.mu.Unlock()
	took := p.between(from, to)
	if err := errors.Join(err, err2, p.err); err != nil || len(took) == 0 {
		return s, fmt.Errorf("%d puts: %w", len(took), err)
	}
	s = sampleOf(took, len(took), to.Sub(from))
	s.CPU = (now.CPU - used.CPU) * cpuUnit / time.Duration(len(took))
	s.Resident, s.Peak = now.ResidentBytes, now.PeakBytes
	return s, nil
}

// pause sleeps for d or until ctx is canceled.
func pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
