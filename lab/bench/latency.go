package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/kvorum/kvorum/lab/bench/delay"
)

// Parameters of the latency matrix.
const (
	latencyName = "latency"
	// latencyKeys is the number of keys, and latencyConns the number of client connections.
	latencyKeys, latencyConns = 1000, 2 * members
	// Runs below lowRate requests per second last lowRateFactor times as long, to collect enough
	// samples for a 99th percentile.
	lowRate, lowRateFactor = 1000, 3
	// leadIn is the unmeasured start of each run, in which connections are set up and queues fill.
	leadIn = 100 * time.Millisecond
	// A system is overloaded if latency grows by more than maxBacklogGrowth seconds per second,
	// which means that it completes less than about 90% of the offered rate.
	// A backlog that does not grow counts too, if latency exceeds maxBacklog plus maxDelays times
	// the added delays.
	maxBacklogGrowth, maxBacklog, maxDelays = 0.1, 250 * time.Millisecond, 4
	// fillClients is the number of clients that write the initial keys.
	fillClients = 64
)

// The operations and placements of the matrix.
const (
	opPut, opGet           = "put", "get"
	placeLeader, placeEach = "leader", "all"
)

// cellKey identifies a cell of the latency matrix.
type cellKey struct {
	RTT  time.Duration `json:"round_trip_ns"`
	Sync time.Duration `json:"added_sync_ns"`
	Op   string        `json:"operation"`
	At   string        `json:"at"`
	Rate int           `json:"rate_per_second"`
}

func (k cellKey) compare(o cellKey) int {
	return cmp.Or(cmp.Compare(k.RTT, o.RTT), cmp.Compare(k.Sync, o.Sync), cmp.Compare(o.Op, k.Op),
		cmp.Compare(o.At, k.At), cmp.Compare(k.Rate, o.Rate))
}

func (k cellKey) String() string {
	text := fmt.Sprintf("%g ms round trip, ", millis(k.RTT))
	if k.Sync > 0 {
		text += fmt.Sprintf("%g ms syncs, ", millis(k.Sync))
	}
	return text + k.load()
}

func (k cellKey) load() string {
	at := map[string]string{placeLeader: "the leader", placeEach: "all members"}[k.At]
	return fmt.Sprintf("%d %ss/s at %s", k.Rate, k.Op, at)
}

// cell is the result of one cell of the matrix.
type cell struct {
	cellKey
	Commit  string             `json:"kvorum_commit"`
	Systems map[string]latency `json:"systems"`
}

// latency summarizes all runs of one system in one cell. A failed request counts as drainMax.
type latency struct {
	Requests int           `json:"requests"`
	Min      time.Duration `json:"min_ns"`
	P50      time.Duration `json:"p50_ns"`
	P99      time.Duration `json:"p99_ns"`
	// MemberP50 is the median at each member that received requests, starting with the leader.
	MemberP50 []time.Duration `json:"member_p50_ns"`
	// Failed counts the failed requests, and Error describes the first.
	Failed int    `json:"failed,omitempty"`
	Error  string `json:"error,omitempty"`
	// Overloaded is set if requests failed, or if every run ended with a backlog.
	Overloaded bool `json:"overloaded,omitempty"`
	// Cores is the average CPU use of all members, DelayCores that of the delay process, and
	// GeneratorCores that of this process.
	Cores          float64 `json:"server_cores"`
	DelayCores     float64 `json:"delay_cores"`
	GeneratorCores float64 `json:"generator_cores"`
	// Delays has the statistics of the delay process for each run.
	Delays []delay.Stats `json:"delays,omitempty"`
}

// latencyRun is one run of one system in one cell.
type latencyRun struct {
	outcomes             []outcome // without the lead-in
	members              int
	added                time.Duration // round trip and sync delay
	elapsed, cpu, ownCPU time.Duration
	delay                delay.Stats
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
	beds := map[string]*testbed{}
	for _, sub := range s.subjects {
		s.progress.step("starting %s with a round trip of %v and %v added to syncs", sub.name,
			c.rtt, c.sync)
		b, err := s.start(ctx, sub, c)
		if err != nil {
			return err
		}
		defer b.stop()
		beds[sub.name] = b
		if err := b.fill(ctx, 4*fillClients, latencyKeys, valueSize); err != nil {
			return fmt.Errorf("%s: %w", sub.name, err)
		}
	}
	// The highest rate comes last, so that an overload cannot affect the other rates.
	for _, rate := range s.matrix.rates {
		for _, op := range s.matrix.ops {
			if op == opGet && c.sync > 0 && slices.Contains(s.matrix.syncs, 0) {
				continue // a get syncs nothing, so this would repeat a cell
			}
			for _, at := range s.matrix.places {
				key := cellKey{c.rtt, c.sync, op, at, rate}
				if err := s.measureCell(ctx, key, beds); err != nil {
					return err
				}
			}
		}
	}
	return s.save()
}

func (s *session) measureCell(ctx context.Context, key cellKey, beds map[string]*testbed) error {
	duration := s.matrix.duration
	if key.Rate < lowRate {
		duration *= lowRateFactor
	}
	runs := map[string][]latencyRun{}
	for n := range s.runs {
		for _, name := range runOrder(s.names(), n) {
			var run latencyRun
			err := s.unthrottled(ctx, func() (err error) {
				run, err = beds[name].runCell(ctx, key, duration, uint64(n))
				return err
			})
			if err != nil {
				return fmt.Errorf("%s, %v: %w", name, key, err)
			}
			runs[name] = append(runs[name], run)
		}
	}
	c := cell{cellKey: key, Commit: s.measured.Facts.Commit, Systems: map[string]latency{}}
	for _, name := range s.names() {
		l := summarize(runs[name])
		s.progress.step("%v: %-6s p50 %.2f ms, p99 %.2f ms, medians %s, %.2f cores %s", key, name,
			millis(l.P50), millis(l.P99), l.memberMedians(), l.Cores, l.overload())
		if err := key.checkFloor(l.Min); err != nil {
			return fmt.Errorf("%s, %v: %w", name, key, err)
		}
		c.Systems[name] = l
	}
	s.measured.Cells = append(s.measured.Cells, c)
	return nil
}

// checkFloor verifies that the delays applied to a system: no put can complete in less than a round
// trip and a sync. Gets have no such floor, because a read may share a confirmation.
func (k cellKey) checkFloor(fastest time.Duration) error {
	if floor := k.RTT + k.Sync; k.Op == opPut && fastest < floor {
		return fmt.Errorf("a put took %v, less than the added delays of %v: the system bypassed "+
			"the proxy, or did not call fsync or fdatasync", fastest, floor)
	}
	return nil
}

func (b *testbed) runCell(
	ctx context.Context, key cellKey, duration time.Duration, seed uint64,
) (run latencyRun, err error) {
	endpoints, err := b.leaderFirst(ctx)
	if err != nil {
		return run, err
	}
	if key.At == placeLeader {
		endpoints = endpoints[:1]
	}
	g, err := newGenerator(ctx, endpoints, latencyConns, b.certs.config)
	if err != nil {
		return run, err
	}
	defer g.close()
	next := putRequests(objectKeys(latencyKeys), valueSize)
	if key.Op == opGet {
		next = getRequests(objectKeys(latencyKeys), valueSize, false)
	}
	outcomes := schedule(key.Rate, leadIn+duration, len(g), seed)
	before, err := b.Usage()
	if err != nil {
		return run, err
	}
	if _, err := b.delayStats(); err != nil {
		return run, err
	}
	began, own := time.Now(), ownCPU()
	if err := g.openLoop(ctx, outcomes, next); err != nil {
		return run, err
	}
	after, err := b.Usage()
	if err != nil {
		return run, err
	}
	run = latencyRun{
		outcomes: slices.DeleteFunc(outcomes, func(o outcome) bool { return o.due < leadIn }),
		members:  len(endpoints), elapsed: time.Since(began), cpu: after.CPU - before.CPU,
		added: key.RTT + key.Sync, ownCPU: ownCPU() - own,
	}
	if len(run.outcomes) == 0 {
		return run, fmt.Errorf("no request was due within %v: increase --duration", duration)
	}
	if run.delay, err = b.delayStats(); err != nil || !run.backlogged() {
		return run, err
	}
	return run, b.awaitIdle(ctx)
}

// ownCPU returns the CPU time of this process.
func ownCPU() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // fails only for invalid arguments
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// awaitIdle lets lagging members catch up, so that they take no CPU time from the next run.
func (b *testbed) awaitIdle(ctx context.Context) error {
	const window, idleCPU = 100 * time.Millisecond, 30 * time.Millisecond
	var before time.Duration
	for range quietMax / window {
		u, err := b.Usage()
		if err != nil || u.CPU-before <= idleCPU {
			return err
		}
		before = u.CPU
		pause(ctx, window)
	}
	return nil
}

// summarize pools the requests of all runs.
func summarize(runs []latencyRun) latency {
	l := latency{Overloaded: true}
	var all []time.Duration
	var elapsed time.Duration
	byMember := make([][]time.Duration, runs[0].members)
	for _, run := range runs {
		for _, o := range run.outcomes {
			if o.err != nil {
				l.Failed++
				l.Error, o.latency = cmp.Or(l.Error, o.err.Error()), drainMax
			}
			all = append(all, o.latency)
			byMember[o.conn%run.members] = append(byMember[o.conn%run.members], o.latency)
		}
		l.Overloaded = l.Overloaded && run.backlogged()
		elapsed += run.elapsed
		l.Cores, l.DelayCores = l.Cores+run.cpu.Seconds(), l.DelayCores+run.delay.CPU.Seconds()
		l.GeneratorCores += run.ownCPU.Seconds()
		if run.delay != (delay.Stats{}) {
			l.Delays = append(l.Delays, run.delay)
		}
	}
	l.Cores, l.DelayCores = l.Cores/elapsed.Seconds(), l.DelayCores/elapsed.Seconds()
	l.GeneratorCores /= elapsed.Seconds()
	l.Requests, l.Overloaded = len(all), l.Overloaded || l.Failed > 0
	l.Min, l.P50, l.P99 = percentile(all, 0), percentile(all, 50), percentile(all, 99)
	for _, took := range byMember {
		l.MemberP50 = append(l.MemberP50, percentile(took, 50))
	}
	return l
}

// backlogged compares the median latency of the last quarter of a run with that of the first
// quarter and with the added delays.
func (r latencyRun) backlogged() bool {
	outcomes := r.outcomes
	median := func(part []outcome) (due, latency time.Duration) {
		var took []time.Duration
		for _, o := range part {
			took = append(took, o.latency)
		}
		return part[len(part)/2].due, percentile(took, 50)
	}
	quarter := max(1, len(outcomes)/4)
	from, first := median(outcomes[:quarter])
	to, last := median(outcomes[len(outcomes)-quarter:])
	return float64(last-first) > maxBacklogGrowth*float64(to-from) ||
		last > maxBacklog+maxDelays*r.added
}

// percentile sorts took and returns percentile p, which is below 100, or 0 if took is empty.
func percentile(took []time.Duration, p int) time.Duration {
	if len(took) == 0 {
		return 0
	}
	slices.Sort(took)
	return took[len(took)*p/100]
}

func millis(d time.Duration) float64 { return d.Seconds() * 1e3 }
