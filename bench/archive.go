package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/cli/devcluster/procs"
)

const (
	// archiveTime is the duration of the fixed-rate phase, which uses the compaction benchmark's
	// rate.
	archiveTime      = 30 * time.Second
	archiveTimeQuick = 5 * time.Second
	// lagPoll is the interval at which archive lag is sampled.
	lagPoll = 50 * time.Millisecond
)

// archiveBench measures a fresh cluster per run, with and without an archive.
type archiveBench struct {
	t        *tools
	dir      string
	window   time.Duration
	total    int
	progress *progress

	begun int
	// lags holds the p99 lag of each run in milliseconds. peaks holds the largest member's peak
	// memory in MiB, without and with an archive.
	lags  []float64
	peaks [2][]float64
}

// measureWithArchive alternates puts from 1000 clients without and with an archive. It also records
// the archive's lag at a fixed rate and its memory overhead.
func measureWithArchive(ctx context.Context, s *session) error {
	b := archiveBench{
		t: s.tools, dir: s.partDir(), window: archiveTime, total: 200_000, progress: s.progress,
	}
	if s.quick {
		b.window, b.total = archiveTimeQuick, 20_000
	}
	title := fmt.Sprintf("puts, %d clients, with an archive on the same disk", manyClients)
	err := s.alternate(title, 0.95, func(with bool) (sample, error) { return b.run(ctx, with) })
	if err != nil {
		return err
	}
	more := make([]float64, len(b.lags))
	for i := range more {
		more[i] = b.peaks[1][i] - b.peaks[0][i+1] // the first run was the warm-up
	}
	of := func(metric string, atMost float64, values []float64) line {
		return line{
			Condition: "2000 puts/s with an archive", Metric: metric, Format: "%.0f",
			AtMost: atMost, Absolute: true, Values: map[string][]float64{kvorumName: values},
		}
	}
	return s.record(of("archive lag, p99, ms", 2000, b.lags),
		of("memory overhead on the largest member, MiB", 64, more))
}

// run starts a cluster and sends puts, first at a fixed rate and then as fast as possible.
func (b *archiveBench) run(ctx context.Context, with bool) (s sample, err error) {
	b.begun++
	dir := filepath.Join(b.dir, strconv.Itoa(b.begun))
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	one, kind := b.t.subject, 0
	if with {
		kind = 1
		one.system.Extra = append([]string{
			"--archive=" + filepath.Join(dir, "archive"), "--archive-try-interval=0s",
		}, one.system.Extra...)
	}
	f, err := startFleet(ctx, dir, members, []subject{one}, b.progress)
	if err != nil {
		return s, err
	}
	defer f.stop()
	c := f.clusters[one.name]
	lags, err := putAtFixedRate(ctx, c, b.window)
	if err != nil {
		return s, err
	}
	if with {
		if len(lags) == 0 {
			return s, errors.New("no member is writing the archive")
		}
		b.lags = append(b.lags, percentile99(lags).Seconds()*1e3)
	}
	peak := int64(0)
	for _, m := range c.Members {
		use, err := m.Usage()
		if err != nil {
			return s, err
		}
		peak = max(peak, use.PeakBytes)
	}
	b.peaks[kind] = append(b.peaks[kind], mib(peak))
	l := puts(manyClients, manyConns, b.total, keySize, keySpace, valueSize)
	if _, err := l.run(ctx, b.t.load, c, c.Endpoints()); err != nil { // warm-up
		return s, err
	}
	if _, err := f.settle(ctx); err != nil {
		return s, err
	}
	return l.run(ctx, b.t.load, c, c.Endpoints())
}

// putAtFixedRate sends 2000 puts per second for the window and returns the archive lag samples, if
// there is an archive.
func putAtFixedRate(
	ctx context.Context, c *procs.Cluster, window time.Duration,
) (lags []time.Duration, err error) {
	p := newPutter(ctx, c.Endpoints(), compactionEvery)
	lags, err = archiveLags(ctx, c.Endpoints(), time.Now().Add(window))
	p.stop()
	return lags, errors.Join(p.err, err)
}

// archiveLags samples the lag of the member that writes the archive until end.
func archiveLags(
	ctx context.Context, endpoints []string, end time.Time,
) (lags []time.Duration, err error) {
	var all []pb.MaintenanceClient
	for _, addr := range endpoints {
		conn, err := dial(addr)
		if err != nil {
			return nil, err
		}
		defer conn.Close()
		all = append(all, pb.NewMaintenanceClient(conn))
	}
	every := time.NewTicker(lagPoll)
	defer every.Stop()
	for time.Now().Before(end) {
		<-every.C
		for _, m := range all {
			s, err := m.Status(ctx, &pb.StatusRequest{})
			if err != nil {
				return nil, err
			}
			if a, ok := memberspb.ArchiveOf(s); ok && a.Writes {
				lags = append(lags, time.Duration(a.LagSeconds*float64(time.Second)))
			}
		}
	}
	return lags, nil
}
