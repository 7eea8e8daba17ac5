package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/kvorum/kvorum/hammer"
	"github.com/kvorum/kvorum/lab/harness/programs"
)

// Parameters of the latency matrix.
const (
	latencyName = "latency"
	// latencyKeys is the number of keys, and latencyConns the number of client connections.
	latencyKeys, latencyConns = 1000, 2 * members
	// Runs below lowRate requests per second last lowRateFactor times as long, to collect enough
	// samples for a 99th percentile.
	lowRate, lowRateFactor = 1000, 3
	// leadIn is the unmeasured start of each run, in which queues fill and TCP's windows open.
	leadIn = 300 * time.Millisecond
	// With a round trip of wideRTT or more, each member's median is limited to maxRoundTrips.
	wideRTT, maxRoundTrips = 30 * time.Millisecond, 1.25
	// fillClients is the number of clients that write the initial keys.
	fillClients = 64
)

// The operations and placements of the matrix.
const (
	opPut, opGet           = "put", "get"
	placeLeader, placeEach = "leader", "all"
)

const p50Metric, p99Metric = "p50, ms", "p99, ms"

// cell is one workload of the latency matrix.
type cell struct {
	conditions
	op, at string
	rate   int
}

func (c cell) String() string {
	text := fmt.Sprintf("%g ms round trip, ", millis(c.rtt))
	if c.sync > 0 {
		text += fmt.Sprintf("%g ms syncs, ", millis(c.sync))
	}
	at := map[string]string{placeLeader: "the leader", placeEach: "all members"}[c.at]
	return text + fmt.Sprintf("%d %ss/s at %s", c.rate, c.op, at)
}

// measureLatency measures the selected cells of the matrix.
func measureLatency(ctx context.Context, s *session) error {
	for _, rtt := range s.matrix.rtts {
		for _, sync := range s.matrix.syncs {
			if err := s.measureCells(ctx, conditions{tls: true, rtt: rtt, sync: sync}); err != nil {
				return err
			}
		}
	}
	return nil
}

// measureCells measures the cells that have the given conditions, on one cluster of each system.
func (s *session) measureCells(ctx context.Context, c conditions) error {
	s.progress.step("starting with a round trip of %v and %v added to syncs", c.rtt, c.sync)
	beds, err := s.startAll(ctx, s.subjects, c)
	if err != nil {
		return err
	}
	defer beds.stop()
	for name, b := range beds {
		if err := b.fill(ctx, 4*fillClients, latencyKeys, valueSize); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	// The highest rate comes last, so that an overload cannot affect the other rates.
	for _, rate := range s.matrix.rates {
		for _, op := range s.matrix.ops {
			if op == opGet && c.sync > 0 && slices.Contains(s.matrix.syncs, 0) {
				continue // a get syncs nothing, so this would repeat a cell
			}
			for _, at := range s.matrix.places {
				if err := s.measureCell(ctx, cell{c, op, at, rate}, beds); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func (s *session) measureCell(ctx context.Context, c cell, beds testbeds) error {
	duration := s.matrix.duration
	if c.rate < lowRate {
		duration *= lowRateFactor
	}
	title := c.String()
	lines := []line{
		{Condition: title, Metric: p50Metric, Format: "%.1f", AtMost: 1},
		{Condition: title, Metric: p99Metric, Format: "%.1f", AtMost: 1},
		{Condition: title, Metric: "failed requests", Format: "%.0f", AtMost: 0.5, Absolute: true},
	}
	if c.rtt >= wideRTT && c.at == placeEach {
		lines = append(lines, line{
			Condition: title, Metric: "median at the slowest member, ms", Format: "%.1f",
			AtMost: maxRoundTrips * millis(c.rtt), Absolute: true,
		})
	}
	return s.compare(ctx, lines, func(sub subject) ([]float64, error) {
		began, own := time.Now(), ownCPU()
		res, err := c.run(ctx, beds[sub.name], duration)
		if err != nil {
			return nil, err
		}
		s.progress.step("%s: %s: the load and the delays used %.2f cores", title, sub.name,
			(ownCPU()-own).Seconds()/time.Since(began).Seconds())
		var slowest time.Duration
		for _, member := range res.Kinds {
			slowest = max(slowest, member.Latency.P50)
		}
		p50, p99 := percentilesOf(res)
		values := []float64{millis(p50), millis(p99), float64(res.All.Refused), millis(slowest)}
		err = errors.Join(c.checkFloor(res.All), beds[sub.name].awaitIdle(ctx))
		return values[:len(lines)], err
	})
}

func (c cell) run(ctx context.Context, b *testbed, d time.Duration) (*hammer.Result, error) {
	endpoints, err := b.leaderFirst(ctx)
	if err != nil {
		return nil, err
	}
	if c.at == placeLeader {
		endpoints = endpoints[:1]
	}
	g, err := b.newGenerator(ctx, endpoints, latencyConns)
	if err != nil {
		return nil, err
	}
	defer g.close()
	next := putRequests(objectKeys(latencyKeys), valueSize)
	if c.op == opGet {
		next = getRequests(objectKeys(latencyKeys), valueSize, false)
	}
	load := openLoop(c.rate, d)
	load.WarmUpMax, load.Interval = leadIn, leadIn
	return g.sending(next).run(ctx, load)
}

// checkFloor verifies that the delays applied to a system: no put can complete in less than a round
// trip and a sync. Gets have no such floor, because a read may share a confirmation.
func (c cell) checkFloor(all hammer.Figures) error {
	if floor := c.rtt + c.sync; c.op == opPut && all.Done > 0 && all.Latency.Min < floor {
		return fmt.Errorf("a put took %v, less than the added delays of %v: the system did not "+
			"wait for a quorum, or did not sync", all.Latency.Min, floor)
	}
	return nil
}

// runAsRoot repeats this command as the root of a user namespace, in which it may create the
// network namespaces and the mounts of the delays.
func runAsRoot(ctx context.Context, stdout, stderr io.Writer) error {
	repo, repoErr := programs.FindRepo()
	self, err := os.Executable()
	if err := errors.Join(err, repoErr); err != nil {
		return err
	}
	// The namespace has no network. A build reports any module that is still missing.
	for _, module := range []string{".", "tools", "lab/harness/programs/etcd"} {
		output(ctx, filepath.Join(repo, module), "go", "mod", "download")
	}
	const setUp = `mount -t tmpfs run /run && ip link set lo up && exec "$@"`
	cmd := exec.CommandContext(ctx, "unshare", append([]string{
		"--map-root-user", "--mount", "--net", "sh", "-c", setUp, "sh", self,
	}, os.Args[1:]...)...)
	cmd.Stdout, cmd.Stderr = stdout, stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("the run in a user namespace failed: %w; if this machine forbids those, "+
			"run the part %s as root", err, latencyName)
	}
	return nil
}
