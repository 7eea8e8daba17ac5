package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// Parameters of the background activity.
const (
	leaseCount      = 100_000
	leaseTTL        = 40 // seconds
	leaseWorkers    = 600
	leaseClients    = 50
	undisturbedTime = 5 * time.Second
	leaseMax        = 3 * time.Minute
	// veryManyClients share manyConns connections.
	veryManyClients = 16_000
)

// contrast returns the lines of a workload without and with background activity.
func contrast(title string, without, with map[string][]sample) (lines []line) {
	columns := []column{rateColumn, p50Column, p99Column, cpuColumn, {
		"RSS, all members, MiB", "%.0f", func(s sample) float64 { return mib(s.Resident) },
	}}
	for _, c := range columns {
		lines = append(lines, c.line("baseline for "+title, without))
	}
	for _, c := range columns {
		lines = append(lines, c.line(title, with))
	}
	return lines
}

// alternate measures Kvorum after a warm-up, in the order without, with, with, without. minRate is
// the target for the ratio of the two throughputs.
func (s *session) alternate(
	title string, minRate float64, one func(with bool) (sample, error),
) error {
	if _, err := one(false); err != nil {
		return err
	}
	samples := map[bool]map[string][]sample{false: {}, true: {}}
	for n := range 2 * s.runs {
		with := n%4 == 1 || n%4 == 2
		run, err := one(with)
		if err != nil {
			return err
		}
		s.progress.step("%s: run %d/%d, baseline=%t: %8.0f/s  p99 %6.2f ms", s.part, n/2+1, s.runs,
			!with, run.Throughput, millis(run.P99))
		samples[with][kvorumName] = append(samples[with][kvorumName], run)
	}
	rate := rateColumn.relative(title, "the baseline", samples[true], samples[false])
	rate.AtLeast = minRate
	return s.record(append(contrast(title, samples[false], samples[true]), rate)...)
}

// measureWithWatchers alternates puts from 1000 clients without and with 10,000 watchers of other
// keys on one member.
func measureWithWatchers(ctx context.Context, s *session) error {
	f, err := startFleet(ctx, s.partDir(), members, []subject{s.tools.subject}, s.progress)
	if err != nil {
		return err
	}
	defer f.stop()
	c := f.clusters[kvorumName]
	endpoints := c.Endpoints()
	leader, err := findLeader(ctx, endpoints)
	if err != nil {
		return err
	}
	r := rowNamed("puts1000", s.quick)
	title := fmt.Sprintf("%s, with %d watchers of other keys", r.title, watchersInAll)
	return s.alternate(title, 0.9, func(with bool) (sample, error) {
		if with {
			stop, err := watchOthers(ctx, endpoints[leader])
			if err != nil {
				return sample{}, err
			}
			defer stop()
		}
		if _, err := f.settle(ctx); err != nil {
			return sample{}, err
		}
		return r.load.run(ctx, s.tools.load, c, endpoints)
	})
}

// measureWithManyClients alternates puts from 1000 and from 16,000 clients.
func measureWithManyClients(ctx context.Context, s *session) error {
	f, err := startFleet(ctx, s.partDir(), members, []subject{s.tools.subject}, s.progress)
	if err != nil {
		return err
	}
	defer f.stop()
	c := f.clusters[kvorumName]
	total := 20 * veryManyClients
	if s.quick {
		total /= 5
	}
	title := fmt.Sprintf("puts, %d clients instead of %d", veryManyClients, manyClients)
	return s.alternate(title, 0.8, func(with bool) (sample, error) {
		l := puts(manyClients, manyConns, total, keySize, keySpace, valueSize)
		if with {
			l.clients = veryManyClients
		}
		if _, err := f.settle(ctx); err != nil {
			return sample{}, err
		}
		return l.run(ctx, s.tools.load, c, c.Endpoints())
	})
}

// watchOthers opens the watchers on one connection and returns a function that closes them.
func watchOthers(ctx context.Context, addr string) (stop func(), err error) {
	conn, err := dial(addr)
	if err != nil {
		return nil, err
	}
	_, cancel, err := openWatchers(ctx, []*grpc.ClientConn{conn}, watchStreams, watchersPerStream,
		func(stream, n int) string { return fmt.Sprintf("watched/%d/%d", stream, n) })
	stop = func() {
		cancel()
		_ = conn.Close()
	}
	if err != nil {
		stop()
		return nil, err
	}
	return stop, nil
}

// measureWithLeaseExpiry measures puts while 100,000 leases expire together. It aligns their
// deadlines with a leadership transfer, which resets every lease to its full TTL.
func measureWithLeaseExpiry(ctx context.Context, s *session) error {
	ctx, cancel := context.WithTimeout(ctx, leaseMax)
	defer cancel()
	f, err := startFleet(ctx, s.partDir(), members, []subject{s.tools.subject}, s.progress)
	if err != nil {
		return err
	}
	defer f.stop()
	endpoints := f.clusters[kvorumName].Endpoints()
	if err := grantLeases(ctx, endpoints); err != nil {
		return err
	}
	if err := moveLeader(ctx, endpoints); err != nil {
		return err
	}
	s.progress.step("%d leases have %d seconds left", leaseCount, leaseTTL)
	p := newPutter(ctx, endpoints, 0)
	defer p.stop()
	from, to, err := awaitExpiry(ctx, endpoints[0])
	if err != nil {
		return err
	}
	p.stop()
	before, during := p.between(from.Add(-undisturbedTime-2*time.Second), from.Add(-2*time.Second)),
		p.between(from.Add(-2*time.Second), to)
	if p.err != nil || len(before) == 0 || len(during) == 0 {
		return errors.Join(fmt.Errorf("failed to measure latency: %d puts before and %d "+
			"while the leases expired", len(before), len(during)), p.err)
	}
	title := fmt.Sprintf("puts, %d clients, while %d leases expire", leaseClients, leaseCount)
	return errors.Join(
		s.recordAlone(title, "p99 before the expiry, ms", millis(percentile99(before)), 0),
		s.recordAlone(title, "p99 during the expiry, ms", millis(percentile99(during)), 100),
		s.recordAlone(title, "slowest put, ms", millis(slices.Max(during)), 0),
		s.recordAlone(title, "duration of the expiry, s", to.Sub(from).Seconds(), 0))
}

func grantLeases(ctx context.Context, endpoints []string) error {
	var wg sync.WaitGroup
	errs := make([]error, leaseWorkers)
	for w := range leaseWorkers {
		conn, err := dial(endpoints[w%len(endpoints)])
		if err != nil {
			return err
		}
		defer conn.Close()
		wg.Go(func() {
			for i := w; i < leaseCount && errs[w] == nil; i += leaseWorkers {
				_, errs[w] = pb.NewLeaseClient(conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{
					ID: int64(i) + 1, TTL: leaseTTL,
				})
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// moveLeader transfers leadership to another member.
func moveLeader(ctx context.Context, endpoints []string) error {
	leader, err := findLeader(ctx, endpoints)
	if err != nil {
		return err
	}
	next, err := dial(endpoints[(leader+1)%len(endpoints)])
	if err != nil {
		return err
	}
	defer next.Close()
	status, err := pb.NewMaintenanceClient(next).Status(ctx, &pb.StatusRequest{})
	if err != nil {
		return err
	}
	conn, err := dial(endpoints[leader])
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = pb.NewMaintenanceClient(conn).MoveLeader(ctx,
		&pb.MoveLeaderRequest{TargetID: status.Header.MemberId})
	return err
}

// awaitExpiry polls twice a second and returns when the lease count started to fall and when it
// reached zero.
func awaitExpiry(ctx context.Context, addr string) (from, to time.Time, err error) {
	conn, err := dial(addr)
	if err != nil {
		return from, to, err
	}
	defer conn.Close()
	for {
		resp, err := pb.NewLeaseClient(conn).LeaseLeases(ctx, &pb.LeaseLeasesRequest{},
			grpc.MaxCallRecvMsgSize(64<<20))
		if err != nil {
			return from, to, err
		}
		switch n := len(resp.Leases); {
		case n == 0:
			return from, time.Now(), nil
		case n < leaseCount && from.IsZero():
			from = time.Now()
		}
		select {
		case <-ctx.Done():
			return from, to, ctx.Err()
		case <-time.After(500 * time.Millisecond):
		}
	}
}

// putter sends puts from a few clients and records their latencies.
type putter struct {
	// every is the interval between a client's puts; latency is measured from the scheduled time.
	// If it is 0, each put follows the previous response immediately.
	every  time.Duration
	cancel context.CancelFunc
	wg     sync.WaitGroup
	mu     sync.Mutex
	at     []time.Time
	took   []time.Duration
	err    error
}

func newPutter(ctx context.Context, endpoints []string, every time.Duration) *putter {
	p := &putter{every: every}
	ctx, p.cancel = context.WithCancel(ctx)
	for i := range leaseClients {
		p.wg.Go(func() { p.run(ctx, endpoints[i%len(endpoints)], i) })
	}
	return p
}

func (p *putter) run(ctx context.Context, addr string, client int) {
	conn, err := dial(addr)
	if err != nil {
		p.note(time.Time{}, 0, err)
		return
	}
	defer conn.Close()
	req := &pb.PutRequest{Key: fmt.Appendf(nil, "client-%d", client)}
	due := time.Now().Add(p.every * time.Duration(client) / leaseClients) // stagger the clients
	for ; ctx.Err() == nil; due = due.Add(p.every) {
		if p.every == 0 {
			due = time.Now()
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Until(due)):
		}
		req.Value = sharedValues.append(req.Value[:0], valueSize)
		if _, err := pb.NewKVClient(conn).Put(ctx, req); ctx.Err() != nil {
			return
		} else if err != nil {
			p.note(due, 0, err)
			return
		}
		p.note(due, time.Since(due), nil)
	}
}

func (p *putter) note(began time.Time, took time.Duration, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.at, p.took, p.err = append(p.at, began), append(p.took, took), errors.Join(p.err, err)
}

func (p *putter) stop() {
	p.cancel()
	p.wg.Wait()
}

// between returns the latencies of the puts that started in [from, to).
func (p *putter) between(from, to time.Time) (out []time.Duration) {
	for i, at := range p.at {
		if !at.Before(from) && at.Before(to) {
			out = append(out, p.took[i])
		}
	}
	return out
}

func percentile99(took []time.Duration) time.Duration {
	slices.SortFunc(took, cmp.Compare[time.Duration])
	return took[len(took)*99/100]
}
