package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// Benchmark names for --only. These benchmarks measure the performance of Put requests while the
// cluster is busy with other work.
const (
	watchersName   = "watchers"
	leasesName     = "leases"
	clientsName    = "clients16000"
	compactionName = "compaction"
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

// backgroundResult compares puts to one system under two conditions, such as without and with
// background activity.
type backgroundResult struct {
	Name   string `json:"name"`
	Title  string `json:"title"`
	System string `json:"system"`
	// Labels are the column headings for Without and With.
	Labels  [2]string `json:"labels"`
	Without []sample  `json:"without,omitempty"`
	With    []sample  `json:"with,omitempty"`
	// UndisturbedP99, DisturbedP99 and DisturbedMax are put latencies before and during mass lease
	// expiry. They are zero for the other benchmarks.
	UndisturbedP99 time.Duration `json:"undisturbed_p99_ns,omitempty"`
	DisturbedP99   time.Duration `json:"disturbed_p99_ns,omitempty"`
	DisturbedMax   time.Duration `json:"disturbed_max_ns,omitempty"`
	ExpiryTime     time.Duration `json:"expiry_time_ns,omitempty"`
}

// alternate does a warm-up and then the given number of runs of each kind, in the order without,
// with, with, without.
func (res *backgroundResult) alternate(
	runs int, progress *progress, one func(with bool) (sample, error),
) error {
	if _, err := one(false); err != nil {
		return err
	}
	for n := range 2 * runs {
		kind, to := 0, &res.Without
		if n%4 == 1 || n%4 == 2 {
			kind, to = 1, &res.With
		}
		s, err := one(kind == 1)
		if err != nil {
			return err
		}
		progress.step("%s, %s: run %d/%d: %8.0f/s  p99 %6.2f ms", res.Name, res.Labels[kind], n/2+1,
			runs, s.Throughput, s.P99.Seconds()*1e3)
		*to = append(*to, s)
	}
	return nil
}

// measureWithWatchers alternates puts from 1000 clients without and with 10,000 watchers of other
// keys
// on one member.
func measureWithWatchers(
	ctx context.Context, dir string, t *tools, runs int, quick bool, progress *progress,
) (res backgroundResult, err error) {
	res = backgroundResult{
		Name: watchersName, System: t.subject.name, Labels: [2]string{"without", "with"},
		Title: fmt.Sprintf("puts, %d clients, with %d watchers of other keys on %d streams at "+
			"the leader", manyClients, watchersInAll, watchStreams),
	}
	f, err := startFleet(ctx, dir, members, []subject{t.subject}, progress)
	if err != nil {
		return res, err
	}
	defer f.stop()
	c := f.clusters[t.subject.name]
	endpoints := c.Endpoints()
	leader, err := findLeader(ctx, endpoints)
	if err != nil {
		return res, err
	}
	total := 100_000
	if quick {
		total /= 10
	}
	l := puts(manyClients, manyConns, total, keySize, keySpace, valueSize)
	return res, res.alternate(runs, progress, func(with bool) (s sample, err error) {
		if with {
			stop, err := watchOthers(ctx, endpoints[leader])
			if err != nil {
				return s, err
			}
			defer stop()
		}
		if _, err := f.settle(ctx); err != nil {
			return s, err
		}
		return l.run(ctx, t.load, c, endpoints)
	})
}

// measureWithManyClients alternates puts from 1000 and from 16,000 clients.
func measureWithManyClients(
	ctx context.Context, dir string, t *tools, runs int, quick bool, progress *progress,
) (res backgroundResult, err error) {
	res = backgroundResult{
		Name: clientsName, System: t.subject.name,
		Labels: [2]string{fmt.Sprint(manyClients), fmt.Sprint(veryManyClients)},
		Title:  fmt.Sprintf("puts, %d clients compared with %d", veryManyClients, manyClients),
	}
	f, err := startFleet(ctx, dir, members, []subject{t.subject}, progress)
	if err != nil {
		return res, err
	}
	defer f.stop()
	c := f.clusters[t.subject.name]
	total := 20 * veryManyClients
	if quick {
		total /= 5
	}
	return res, res.alternate(runs, progress, func(with bool) (s sample, err error) {
		clients := manyClients
		if with {
			clients = veryManyClients
		}
		if _, err := f.settle(ctx); err != nil {
			return s, err
		}
		return puts(clients, manyConns, total, keySize, keySpace, valueSize).run(ctx, t.load, c,
			c.Endpoints())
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
// deadlines with a
// leadership transfer, which resets every lease to its full TTL.
func measureWithLeaseExpiry(
	ctx context.Context, dir string, t *tools, progress *progress,
) (res backgroundResult, err error) {
	ctx, cancel := context.WithTimeout(ctx, leaseMax)
	defer cancel()
	res = backgroundResult{
		Name: leasesName, System: t.subject.name,
		Title: fmt.Sprintf("puts, %d clients, while %d leases expire together", leaseClients,
			leaseCount),
	}
	f, err := startFleet(ctx, dir, members, []subject{t.subject}, progress)
	if err != nil {
		return res, err
	}
	defer f.stop()
	endpoints := f.clusters[t.subject.name].Endpoints()
	if err := grantLeases(ctx, endpoints); err != nil {
		return res, err
	}
	if err := moveLeader(ctx, endpoints); err != nil {
		return res, err
	}
	progress.step("%d leases have %d seconds left", leaseCount, leaseTTL)
	p := newPutter(ctx, endpoints, 0)
	defer p.stop()
	from, to, err := awaitExpiry(ctx, endpoints[0])
	if err != nil {
		return res, err
	}
	p.stop()
	before, during := p.between(from.Add(-undisturbedTime-2*time.Second), from.Add(-2*time.Second)),
		p.between(from.Add(-2*time.Second), to)
	if p.err != nil || len(before) == 0 || len(during) == 0 {
		return res, errors.Join(fmt.Errorf("failed to measure latency: %d puts before and %d "+
			"while the leases expired", len(before), len(during)), p.err)
	}
	res.UndisturbedP99, res.DisturbedP99 = percentile99(before), percentile99(during)
	res.DisturbedMax, res.ExpiryTime = slices.Max(during), to.Sub(from)
	return res, nil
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

// backgroundTable renders the results with background activity.
func (r report) backgroundTable(b *strings.Builder) {
	for _, x := range r.Background {
		label := x.System + " only"
		if len(x.With) == 0 {
			p99 := x.DisturbedP99.Seconds() * 1e3
			fmt.Fprintf(b,
				"\n"+
					"%s (%s): p99 %.1f ms before and %.1f ms during the expiry (%s), which took "+
					"%.1f s; the slowest put took %.1f ms.\n", x.Title, label,
				x.UndisturbedP99.Seconds()*1e3, p99, r.checkTarget(x.Name+" p99", p99),
				x.ExpiryTime.Seconds(), x.DisturbedMax.Seconds()*1e3)
			continue
		}
		fmt.Fprintf(b, "\n"+
			"%s (%s):\n\n"+
			"| metric | %s | %s | ratio | target |\n"+
			"|---|--:|--:|--:|---|\n",
			x.Title, label, x.Labels[0], x.Labels[1])
		for _, c := range columns {
			without, with := spreadOf(x.Without, c.value), spreadOf(x.With, c.value)
			verdict := ""
			if x.System == r.Subject {
				verdict = r.checkTarget(x.Name+" "+c.name, ratio(with, without))
			}
			fmt.Fprintf(b, "| %s | %s | %s | **%.2f** | %s |\n", c.title, without.cell(c.format),
				with.cell(c.format), ratio(with, without), verdict)
		}
	}
}
