package fault

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/kvorum/kvorum/lab/harness"
)

var (
	cyclesFlag  = flag.Int("cycles", 20, "number of kill cycles")
	seedFlag    = flag.Uint64("seed", 1, "random seed for the kill plan")
	subjectFlag = flag.String("subject", "kvorum",
		"system under test: kvorum, or etcd to validate the test itself")
)

const (
	members = 3
	// phaseMax is the timeout for each wait in a cycle. It only ends a hung test and is far longer
	// than a slow machine needs.
	phaseMax = 90 * time.Second
	// pollPause is the interval between status requests to a member.
	pollPause = 20 * time.Millisecond
	// fullEvery is the number of cycles between full verifications of all keys.
	fullEvery = 25
)

// TestKillCycles kills and restarts members under write load, as the package comment describes.
func TestKillCycles(t *testing.T) {
	runCycles(t, startTrial(t, harness.Config{}), plan(*seedFlag, members, *cyclesFlag))
}

func runCycles(t *testing.T, b *trial, cycles []cycle) {
	load := b.startWriters()
	for i, c := range cycles {
		began := time.Now()
		recovered, err := b.run(b.Ctx, c)
		if err != nil {
			t.Fatalf("cycle %d of seed %d, %v: %v", i+1, *seedFlag, c, err)
		}
		if (i+1)%fullEvery == 0 {
			clear(b.verified)
		}
		if err := b.verifyAll(b.Ctx); err != nil {
			t.Fatalf("cycle %d of seed %d, %v: %v", i+1, *seedFlag, c, err)
		}
		acks, top := b.ledger.totals()
		t.Logf("cycle %3d/%d: %-28v recovered in %5.2f s, cycle took %5.2f s; %d acknowledged, "+
			"revision %d", i+1, len(cycles), c,
			recovered.Seconds(), time.Since(began).Seconds(), acks, top)
	}
	load.Stop()
	must(t, b.final(b.Ctx))
	t.Logf("%d cycles, %d member kills", len(cycles), b.kills)
}

var (
	must = harness.Must
	poll = harness.Poll{Timeout: phaseMax, Interval: pollPause}
)

// trial injects faults into a cluster, and checks it against the ledger of its writers.
type trial struct {
	*harness.Cluster
	conns      []*grpc.ClientConn // by member
	ledger     *ledger
	killMember func(*harness.Member) error
	kills      int // number of kills so far
	// verified maps a member and a writer to the first sequence number not yet verified.
	verified map[[2]int]int
}

// newTrial configures a cluster of the system under test, by default with three members.
func newTrial(t *testing.T, cfg harness.Config) *trial {
	t.Helper()
	cfg.Size = cmp.Or(cfg.Size, members)
	if *subjectFlag == "etcd" {
		cfg.Program = []string{harness.Program(t, "3.7")}
	}
	b := &trial{
		Cluster: harness.NewCluster(t, cfg), killMember: (*harness.Member).Kill,
		verified: map[[2]int]int{},
	}
	for _, m := range b.Members {
		b.conns = append(b.conns, dial(m))
	}
	return b
}

func startTrial(t *testing.T, cfg harness.Config) *trial {
	t.Helper()
	b := newTrial(t, cfg)
	b.StartReady(b.Members...)
	return b
}

func dial(m *harness.Member) *grpc.ClientConn { return m.NewConn(grpc.WaitForReady(true)) }

func (b *trial) kv(member int) pb.KVClient { return pb.NewKVClient(b.conns[member]) }

// run executes one cycle until all members are serving again. It returns the recovery time,
// measured from the first restart of a victim.
func (b *trial) run(ctx context.Context, c cycle) (recovered time.Duration, err error) {
	if err := b.waitAcks(ctx, c.survivorsAndVictims(), c.before); err != nil {
		return 0, err
	}
	if err := b.kill(c.victims); err != nil {
		return 0, err
	}
	if c.meanwhile > 0 {
		if err := b.waitAcks(ctx, c.survivors(members), c.meanwhile); err != nil {
			return 0, fmt.Errorf("with a majority running: %w", err)
		}
	}
	began := time.Now()
	if err := b.start(c.victims); err != nil {
		return 0, err
	}
	if c.again {
		if err := b.killStarting(ctx, c.victims); err != nil {
			return 0, err
		}
	}
	if err := b.serving(ctx); err != nil {
		return 0, err
	}
	if c.compact {
		err = b.compact(ctx)
	}
	return time.Since(began), err
}

func (c cycle) survivorsAndVictims() []int { return append(c.survivors(members), c.victims...) }

func (b *trial) waitAcks(ctx context.Context, members []int, n int64) error {
	ctx, cancel := context.WithTimeout(ctx, phaseMax)
	defer cancel()
	return b.ledger.waitAcks(ctx, members, n)
}

func (b *trial) kill(victims []int) error {
	for _, v := range victims {
		if !b.Members[v].Running() {
			return fmt.Errorf("member %s exited unexpectedly", b.Members[v].Name)
		}
	}
	var wg sync.WaitGroup
	errs := make([]error, len(victims))
	for i, v := range victims {
		wg.Go(func() { errs[i] = b.killMember(b.Members[v]) })
	}
	wg.Wait()
	b.kills += len(victims)
	return errors.Join(errs...)
}

func (b *trial) start(victims []int) error {
	for _, v := range victims {
		if err := b.Members[v].Start(); err != nil {
			return err
		}
	}
	return nil
}

// killStarting kills members that have just been started as soon as they print any output, then
// restarts them.
func (b *trial) killStarting(ctx context.Context, victims []int) error {
	ctx, cancel := context.WithTimeout(ctx, phaseMax)
	defer cancel()
	for _, v := range victims {
		if err := b.Members[v].Printed(ctx); err != nil {
			return err
		}
		if err := b.kill([]int{v}); err != nil {
			return err
		}
	}
	return b.start(victims)
}

// serving waits until every member reports that it is serving, knows a leader, and completes a
// linearizable read.
func (b *trial) serving(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, phaseMax)
	defer cancel()
	for i, m := range b.Members {
		if err := m.Ready(ctx); err != nil {
			return err
		}
		healthy := func(ctx context.Context) error { return b.askHealth(ctx, i) }
		if err := poll.Until(ctx, m.Name+" is healthy", healthy); err != nil {
			return err
		}
	}
	return nil
}

func (b *trial) askHealth(ctx context.Context, member int) error {
	health, err := healthpb.NewHealthClient(b.conns[member]).Check(ctx,
		&healthpb.HealthCheckRequest{})
	if err != nil {
		return fmt.Errorf("health check: %w", err)
	}
	if health.Status != healthpb.HealthCheckResponse_SERVING {
		return fmt.Errorf("health check: %v", health.Status)
	}
	status, err := pb.NewMaintenanceClient(b.conns[member]).Status(ctx, &pb.StatusRequest{})
	if err != nil {
		return fmt.Errorf("status: %w", err)
	}
	if status.Leader == 0 {
		return errors.New("status: no leader")
	}
	if _, err := b.kv(member).Range(ctx, &pb.RangeRequest{Key: []byte("w")}); err != nil {
		return fmt.Errorf("read: %w", err)
	}
	return nil
}

// verifyAll verifies, on every member, the keys not yet verified on that member.
func (b *trial) verifyAll(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, phaseMax)
	defer cancel()
	for m := range b.conns {
		for w := range b.ledger.records {
			// Recheck some keys, because deletes lag behind puts.
			from := max(0, b.verified[[2]int{m, w}]-2*deleteBehind)
			next, err := verify(ctx, b.ledger, b.kv(m), w, from)
			if err != nil {
				return fmt.Errorf("member %s: %w", b.Members[m].Name, err)
			}
			b.verified[[2]int{m, w}] = next
		}
	}
	return nil
}

// compactBehind is how many revisions of history a compaction keeps.
const compactBehind = 1000

func (b *trial) compact(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, phaseMax)
	defer cancel()
	_, top := b.ledger.totals()
	if top <= compactBehind {
		return nil
	}
	// The compaction fails if an earlier one compacted a higher revision.
	_, err := b.kv(0).Compact(ctx, &pb.CompactionRequest{Revision: top - compactBehind})
	return err
}

// final runs after the load has stopped. It verifies every key on every member again and checks
// that all members hold identical data.
func (b *trial) final(ctx context.Context) error {
	if err := b.serving(ctx); err != nil {
		return err
	}
	clear(b.verified)
	if err := b.verifyAll(ctx); err != nil {
		return err
	}
	if err := b.ledger.uniqueRevisions(); err != nil {
		return err
	}
	// An abandoned write may still commit, so compare all members at the same revision.
	now, err := b.kv(0).Range(ctx, &pb.RangeRequest{Key: []byte("w")})
	if err != nil {
		return err
	}
	first, err := b.digest(ctx, 0, now.Header.Revision)
	if err != nil {
		return err
	}
	for m := 1; m < b.Size; m++ {
		d, err := b.digest(ctx, m, now.Header.Revision)
		if err != nil {
			return err
		}
		if d != first {
			return fmt.Errorf("members m1 and m%d hold different data", m+1)
		}
	}
	return nil
}

// digest is a checksum of a member's keyspace at one revision.
type digest [sha256.Size]byte

func (b *trial) digest(ctx context.Context, member int, revision int64) (sum digest, err error) {
	ctx, cancel := context.WithTimeout(ctx, phaseMax)
	defer cancel()
	h := sha256.New()
	for from := []byte{0}; ; {
		resp, err := b.kv(member).Range(ctx, &pb.RangeRequest{
			Key: from, RangeEnd: []byte{0}, Limit: pageMax, Revision: revision,
		})
		if err != nil {
			return sum, fmt.Errorf("read all keys from m%d: %w", member+1, err)
		}
		for _, kv := range resp.Kvs {
			fmt.Fprintf(h, "%q %q %d %d %d\n", kv.Key, kv.Value, kv.CreateRevision, kv.ModRevision,
				kv.Version)
		}
		if !resp.More {
			return digest(h.Sum(nil)), nil
		}
		from = append(resp.Kvs[len(resp.Kvs)-1].Key, 0)
	}
}
