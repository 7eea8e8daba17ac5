package fault

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/lab/harness"
)

var cutsFlag = flag.String("cuts", "0s",
	"comma-separated minimum partition durations to test in turn, such as 0s,2s,10s")

const (
	// backMax is the time limit for the minority to recover after the partition heals: two default
	// election timeouts.
	backMax = 2 * time.Second
	// patience is a client deadline that is longer than any server-side timeout, so that the member
	// must reject the request itself. With -short, and for partitions of a set duration, clients
	// use patienceShort.
	patience      = 30 * time.Second
	patienceShort = 2 * time.Second
	// writesInPartition is the number of writes each majority member must acknowledge during a
	// partition.
	writesInPartition = 20
)

// partition describes one kind of network partition.
type partition struct {
	name string
	// isolated returns the members that must reject requests. All others must keep serving.
	isolated func(leader, size int) []int
	// cut partitions the network to isolate the given members.
	cut func(l *bridged, leader int, isolated []int) error
	// newLeader is true if the majority must elect a new leader.
	newLeader bool
	// short is true if the partition is also tested with -short.
	short bool
}

// partitions lists the partitions to test. Those that need five members come last and have "of
// five" in their names.
var partitions = []partition{
	{name: "a follower is isolated", isolated: followers(1), cut: splitOff, short: true},
	{name: "the leader is isolated", isolated: leaderAnd(0), cut: splitOff, newLeader: true,
		short: true},
	{name: "a follower cannot send", isolated: followers(1), cut: blockOutgoing, short: true},
	{name: "a follower cannot receive", isolated: followers(1), cut: blockIncoming},
	{name: "the leader cannot send", isolated: leaderAnd(0), cut: blockOutgoing, newLeader: true},
	{name: "the leader cannot receive", isolated: leaderAnd(0), cut: blockIncoming,
		newLeader: true},
	{name: "a follower is disconnected from the leader", isolated: followers(1), cut: loseLeader},
	{name: "two of five are isolated", isolated: followers(2), cut: splitOff},
	{
		name: "the leader and one of five are isolated", isolated: leaderAnd(1), cut: splitOff,
		newLeader: true,
	},
}

// followers selects the first n followers.
func followers(n int) func(leader, size int) []int {
	return func(leader, size int) []int { return cycle{victims: []int{leader}}.survivors(size)[:n] }
}

// leaderAnd selects the leader and n followers.
func leaderAnd(n int) func(leader, size int) []int {
	return func(leader, size int) []int { return append(followers(n)(leader, size), leader) }
}

func splitOff(l *bridged, _ int, isolated []int) error { return l.split(isolated) }

func blockOutgoing(l *bridged, _ int, isolated []int) error {
	return eachPair(isolated, l.size, func(in, out int) error { return l.block(in, out) })
}

func blockIncoming(l *bridged, _ int, isolated []int) error {
	return eachPair(isolated, l.size, func(in, out int) error { return l.block(out, in) })
}

func loseLeader(l *bridged, leader int, isolated []int) error {
	return errors.Join(l.block(isolated[0], leader), l.block(leader, isolated[0]))
}

// eachPair calls f for every pair of a member in set and a member outside it.
func eachPair(set []int, size int, f func(in, out int) error) error {
	for _, in := range set {
		for _, out := range (cycle{victims: set}).survivors(size) {
			if err := f(in, out); err != nil {
				return err
			}
		}
	}
	return nil
}

// TestPartition creates two-way and one-way partitions between members that run in separate network
// namespaces. Isolated members must reject writes and linearizable reads but still serve
// serializable reads. The majority must keep serving, and must keep its leader unless the leader is
// isolated. After the partition heals, the isolated members must rejoin without a leader change.
func TestPartition(t *testing.T) {
	sizes := []int{3, 5}
	if testing.Short() {
		sizes = sizes[:1]
	}
	for _, size := range sizes {
		t.Run(fmt.Sprintf("%d members", size), func(t *testing.T) { testPartitions(t, size) })
	}
}

func testPartitions(t *testing.T, size int) {
	l := newBridged(t, size)
	b := startTrial(t, harness.Config{Size: size, Network: l})
	load := b.startWriters()
	figures := newTable(fmt.Sprintf("partitions of %d members", size))
	for _, p := range partitions {
		if testing.Short() && !p.short || strings.Contains(p.name, "of five") && size < 5 {
			continue
		}
		t.Run(p.name, func(t *testing.T) {
			for _, least := range cuts(t) {
				if err := b.partition(t, l, p, least, figures); err != nil {
					t.Fatalf("partition of at least %v: %v", least, err)
				}
			}
		})
		if t.Failed() {
			return
		}
	}
	load.Stop()
	must(t, b.final(t.Context()))
	acks, top := b.ledger.totals()
	var names []string
	for _, p := range partitions {
		names = append(names, p.name)
	}
	t.Logf("%d writes acknowledged up to revision %d, none lost\n%v", acks, top,
		figures.grid(partitionColumns, names))
	for _, row := range figures.names {
		if strings.HasPrefix(row, rowReads) || strings.HasPrefix(row, rowWrites) {
			figures.bound(t, row, 100, backMax)
		}
	}
}

// cuts returns the partition durations from the -cuts flag.
func cuts(t *testing.T) (out []time.Duration) {
	for _, text := range strings.Split(*cutsFlag, ",") {
		d, err := time.ParseDuration(text)
		must(t, err)
		out = append(out, d)
	}
	return out
}

// Table columns. A row key is one of these followed by the partition's name.
const (
	rowRefusedPut = "write rejected: "
	rowRefusedGet = "read rejected: "
	rowPause      = "majority stalled: "
	rowReads      = "reads after heal: "
	rowWrites     = "writes after heal: "
)

var partitionColumns = []string{rowRefusedPut, rowRefusedGet, rowPause, rowReads, rowWrites}

// partition creates the partition p, checks the cluster, heals the partition and checks again.
func (b *trial) partition(
	t *testing.T, l *bridged, p partition, least time.Duration, figures *table,
) error {
	ctx, cancel := context.WithTimeout(t.Context(), phaseMax+least)
	defer cancel()
	if err := b.serving(ctx); err != nil {
		return err
	}
	leader, term, err := b.agreedLeader(ctx)
	if err != nil {
		return err
	}
	isolated := p.isolated(leader, l.size)
	others := cycle{victims: isolated}.survivors(l.size)
	b.ledger.longestPause(others)
	over := time.After(least)
	if err := p.cut(l, leader, isolated); err != nil {
		return err
	}
	deadline := patience
	if testing.Short() || least > 0 {
		deadline = patienceShort
	}
	if err := b.checkRejects(ctx, deadline, p.name, isolated, figures); err != nil {
		return err
	}
	if err := b.waitAcks(ctx, others, writesInPartition); err != nil {
		return fmt.Errorf("the majority stopped accepting writes: %w", err)
	}
	<-over
	during, duringTerm, err := b.askLeader(ctx, others)
	if err != nil {
		return fmt.Errorf("during the partition: %w", err)
	}
	if !p.newLeader && (during != leader || duringTerm != term) {
		return fmt.Errorf("the partition changed the majority's leader from m%d in term %d to "+
			"m%d in term %d", leader+1, term, during+1, duringTerm)
	}
	figures.add(rowPause+p.name, b.ledger.longestPause(others))
	if err := b.healAndWait(ctx, l, p.name, isolated, figures); err != nil {
		return err
	}
	after, afterTerm, err := b.agreedLeader(ctx)
	if err != nil {
		return err
	}
	if after != during || afterTerm != duringTerm {
		return fmt.Errorf("healing changed the leader from m%d in term %d to m%d in term %d",
			during+1, duringTerm, after+1, afterTerm)
	}
	return b.verifyAll(ctx)
}

// checkRejects checks that each isolated member rejects a write and a linearizable read and serves
// a serializable read. Unless the deadline is patienceShort, the rejection must come from the
// member and not from the client's timeout.
func (b *trial) checkRejects(
	ctx context.Context, deadline time.Duration, name string, isolated []int, figures *table,
) error {
	var wg sync.WaitGroup
	var mu sync.Mutex
	var errs []error
	ask := func(row string, m int, call func(context.Context) error) {
		wg.Go(func() {
			took, err := expectUnavailable(ctx, deadline, call)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				errs = append(errs, fmt.Errorf("%sm%d: %w", row, m+1, err))
			}
			figures.add(row+name, took)
		})
	}
	for _, m := range isolated {
		ask(rowRefusedPut, m, func(ctx context.Context) error {
			_, err := b.kv(m).Put(ctx, &pb.PutRequest{Key: []byte("alone"), Value: []byte(name)})
			return err
		})
		ask(rowRefusedGet, m, func(ctx context.Context) error {
			_, err := b.kv(m).Range(ctx, &pb.RangeRequest{Key: []byte("alone")})
			return err
		})
	}
	wg.Wait()
	for _, m := range isolated {
		if _, err := b.kv(m).Range(ctx, &pb.RangeRequest{
			Key: []byte("alone"), Serializable: true,
		}); err != nil {
			errs = append(errs, fmt.Errorf("serializable read: m%d: %w", m+1, err))
		}
	}
	return errors.Join(errs...)
}

// expectUnavailable runs call and returns an error unless it fails with Unavailable or
// DeadlineExceeded.
func expectUnavailable(
	ctx context.Context, deadline time.Duration, call func(context.Context) error,
) (took time.Duration, err error) {
	ctx, cancel := context.WithTimeout(ctx, deadline)
	defer cancel()
	began := time.Now()
	err = call(ctx)
	took = time.Since(began)
	switch code := status.Code(err); {
	case ctx.Err() != nil && deadline == patience:
		return took, fmt.Errorf("the member did not reject the request within %v", patience)
	case err == nil:
		return took, errors.New("the request succeeded, want an error")
	case code == codes.Unavailable || code == codes.DeadlineExceeded:
		return took, nil
	default:
		return took, fmt.Errorf("unexpected error: %w", err)
	}
}

// healAndWait heals the partition and waits until the isolated members serve reads and writes
// again.
func (b *trial) healAndWait(
	ctx context.Context, l *bridged, name string, isolated []int, figures *table,
) error {
	if err := l.heal(); err != nil {
		return err
	}
	healed := time.Now()
	var wg sync.WaitGroup
	var mu sync.Mutex
	var errs []error
	await := func(row string, m int, call func(context.Context) error) {
		wg.Go(func() {
			err := call(ctx)
			for err != nil && ctx.Err() == nil {
				err = errors.Join(pause(ctx, leaderPoll), call(ctx))
			}
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				errs = append(errs, fmt.Errorf("after healing, %sm%d: %w", row, m+1, err))
			}
			figures.add(row+name, time.Since(healed))
		})
	}
	for _, m := range isolated {
		await(rowReads, m, func(ctx context.Context) error {
			_, err := b.kv(m).Range(ctx, &pb.RangeRequest{Key: []byte("back")})
			return err
		})
		await(rowWrites, m, func(ctx context.Context) error {
			_, err := b.kv(m).Put(ctx, &pb.PutRequest{
				Key: fmt.Appendf(nil, "back%d", m), Value: []byte(name),
			})
			return err
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}
