package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// Cloud disks have a burst allowance, and become several times slower once a run has used it up.
const (
	// A disk is throttled if a probe takes throttleFactor times as long as the best one of the
	// session, plus throttleSlack for the syncs.
	throttleFactor = 3
	throttleSlack  = 100 * time.Microsecond
	// bulkProbeBytes is the size of the write that probes the bandwidth.
	bulkProbeBytes = 16 << 20
	// throttlePause is the time between probes of a throttled disk.
	throttlePause = 10 * time.Second
)

// diskSpeed is the result of one probe.
type diskSpeed struct {
	sync time.Duration // median for a 4 KiB append
	bulk time.Duration // for bulkProbeBytes
}

// diskMonitor detects throttling by comparing probes of one disk.
type diskMonitor struct {
	probe func() (diskSpeed, error)
	best  diskSpeed // zero before the first probe
}

func probeDisk(dir string) (speed diskSpeed, err error) {
	if speed.sync, err = syncTime(dir); err != nil {
		return speed, err
	}
	f, err := os.CreateTemp(dir, "bulk-probe")
	if err != nil {
		return speed, err
	}
	data := make([]byte, bulkProbeBytes)
	_, _ = rand.Read(data) // never fails
	began := time.Now()
	_, err = f.Write(data)
	err = errors.Join(err, f.Sync())
	speed.bulk = time.Since(began)
	return speed, errors.Join(err, f.Close(), os.Remove(f.Name()))
}

// throttled probes the disk. One slow probe may be noise, so it takes two in a row.
func (d *diskMonitor) throttled() (bool, error) {
	for range 2 {
		now, err := d.probe()
		if err != nil {
			return false, fmt.Errorf("failed to probe the disk: %w", err)
		}
		if d.best == (diskSpeed{}) {
			d.best = now
		}
		d.best = diskSpeed{min(d.best.sync, now.sync), min(d.best.bulk, now.bulk)}
		if now.sync <= throttleFactor*d.best.sync+throttleSlack &&
			now.bulk <= throttleFactor*d.best.bulk {
			return false, nil
		}
	}
	return true, nil
}

// unthrottled calls run once the disk is not throttled, and again if it is throttled afterward.
// When patience has run out, it keeps the result and counts it in the facts.
func (s *session) unthrottled(ctx context.Context, run func() error) error {
	for ctx.Err() == nil {
		began := time.Now()
		slow, err := s.disk.throttled()
		if err != nil {
			return err
		}
		if slow && s.progress.patience > 0 {
			s.progress.step("the disk is throttled; waiting up to %v",
				s.progress.patience.Round(time.Second))
			wait.For(ctx, throttlePause)
			s.progress.patience -= time.Since(began)
			continue
		}
		if err := run(); err != nil {
			return err
		}
		after, err := s.disk.throttled()
		if err != nil || !slow && !after {
			return err
		}
		if s.progress.patience <= 0 {
			s.progress.step("keeping a run on a throttled disk: raise --patience to repeat it")
			s.measured.Facts.ThrottledRuns++
			return nil
		}
		s.progress.step("the disk became throttled during the run; repeating it")
		s.progress.patience -= time.Since(began)
	}
	return ctx.Err()
}
