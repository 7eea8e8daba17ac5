package fault

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/kvorum/kvorum/lab/faults"
	"github.com/kvorum/kvorum/lab/harness"
)

var heavyFlag = flag.Bool("heavy", false,
	"run the tests of congestion and memory, which need an idle machine")

func requireHeavy(t *testing.T) {
	t.Helper()
	if !*heavyFlag {
		t.Skip("SKIPPED: requires -heavy")
	}
}

// congestion slows down the links and disks of a cluster.
type congestion struct {
	*trial
	network          *faults.Switch
	disks            []*faults.Disk
	leader, follower int
	term             uint64
}

func startCongestion(t *testing.T) *congestion {
	c := newCongestion(t)
	c.start()
	return c
}

func newCongestion(t *testing.T) *congestion {
	c := &congestion{network: faults.MustSwitch(t, members, *seedFlag)}
	c.trial = newTrial(t, harness.Config{Network: c.network})
	for _, m := range c.Members {
		c.disks = append(c.disks, c.mountFaulty(m.Dir+".below", m.Dir))
	}
	return c
}

func (c *congestion) start() {
	c.StartReady(c.Members...)
	var err error
	c.leader, c.term, err = c.agreedLeader(c.Ctx)
	harness.Must(c.T, err)
	c.follower = (c.leader + 1) % members
}

func (c *congestion) heal() {
	c.network.Set(faults.LinkFaults{})
	for _, d := range c.disks {
		d.Set(faults.DiskFaults{})
	}
}

// concurrently calls f for 0 to n-1 on that many workers. It stops at the first error.
func concurrently(workers, n int, f func(i int) error) error {
	var next atomic.Int64
	var failure atomic.Pointer[error]
	var running sync.WaitGroup
	for range workers {
		running.Go(func() {
			for i := next.Add(1) - 1; i < int64(n) && failure.Load() == nil; i = next.Add(1) - 1 {
				if err := f(int(i)); err != nil {
					failure.CompareAndSwap(nil, &err)
				}
			}
		})
	}
	running.Wait()
	if err := failure.Load(); err != nil {
		return *err
	}
	return nil
}

// TestManyLeases holds 10,000 leases of 5 s for a minute at the leader, and as many at a follower.
// Each client is etcd's, which renews all its leases on one stream. No lease may expire.
func TestManyLeases(t *testing.T) {
	requireHeavy(t)
	const leases, ttl, oneWay = 10_000, 5, 15 * time.Millisecond
	for _, syncTime := range []time.Duration{0, 200 * time.Millisecond} {
		t.Run(fmt.Sprintf("round trip %v, syncs %v", 2*oneWay, syncTime), func(t *testing.T) {
			c := startCongestion(t)
			c.network.Set(faults.LinkFaults{DelayLeast: oneWay, DelayMost: oneWay})
			c.disks[c.leader].Set(faults.DiskFaults{SlowSync: syncTime})
			var lost atomic.Int64
			for _, m := range []int{c.leader, c.follower} {
				client := clientv3.NewCtxClient(t.Context(), clientv3.WithZapLogger(zap.NewNop()))
				lessor := clientv3.NewLeaseFromLeaseClient(pb.NewLeaseClient(c.conns[m]), client,
					ttl*time.Second)
				t.Cleanup(func() { _ = lessor.Close() })
				if err := concurrently(1000, leases, func(int) error {
					return holdLease(t.Context(), lessor, ttl, &lost)
				}); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(time.Minute)
			list, err := pb.NewLeaseClient(c.conns[c.follower]).LeaseLeases(t.Context(),
				&pb.LeaseLeasesRequest{})
			if err != nil || len(list.Leases) != 2*leases || lost.Load() > 0 {
				t.Fatalf("%d of %d leases exist, and the clients gave up %d: %v",
					len(list.GetLeases()), 2*leases, lost.Load(), err)
			}
			if _, term, err := c.agreedLeader(t.Context()); err != nil || term != c.term {
				t.Fatalf("the term changed from %d to %d: %v", c.term, term, err)
			}
		})
	}
}

// holdLease grants a lease and keeps it alive. It increments lost when the client gives it up.
func holdLease(ctx context.Context, lessor clientv3.Lease, ttl int64, lost *atomic.Int64) error {
	granted, err := lessor.Grant(ctx, ttl)
	if err != nil {
		return err
	}
	responses, err := lessor.KeepAlive(context.WithoutCancel(ctx), granted.ID)
	if err != nil {
		return err
	}
	go func() {
		for range responses {
		}
		lost.Add(1)
	}()
	return nil
}

// TestRetriesDoNotAmplify writes a burst through a slow follower. No link may carry more than twice
// the bytes that were applied, including the packets that TCP sends again.
func TestRetriesDoNotAmplify(t *testing.T) {
	requireHeavy(t)
	const values, valueBytes = 60, 100_000
	for name, slowDown := range map[string]func(*congestion){
		"narrow link": func(c *congestion) {
			c.network.SetLink(c.follower, c.leader, faults.LinkFaults{BytesPerSecond: 2e6})
			c.network.SetLink(c.leader, c.follower, faults.LinkFaults{BytesPerSecond: 2e6})
		},
		"stalled disk": func(c *congestion) {
			c.disks[c.follower].Set(faults.DiskFaults{Stalled: true})
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := startCongestion(t)
			slowDown(c)
			ctx, cancel := context.WithTimeout(t.Context(), phaseMax)
			defer cancel()
			var running sync.WaitGroup
			for i := range values {
				running.Go(func() { // a put that times out is not repeated
					key, value := fmt.Append(nil, "k", i), randomBytes(valueBytes)
					_, _ = c.kv(c.follower).Put(ctx, &pb.PutRequest{Key: key, Value: value})
				})
				time.Sleep(10 * time.Millisecond) // separate batches
			}
			running.Wait()
			time.Sleep(5 * time.Second) // retries would continue without a client
			c.heal()
			must(t, c.put(ctx, c.follower, []byte("last"), nil))
			applied, err := c.kv(c.follower).Range(ctx,
				&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), CountOnly: true})
			must(t, err)
			var busiest int64
			for link := range members * members {
				busiest = max(busiest, c.network.SentBytes(link/members, link%members))
			}
			ratio := float64(busiest) / float64(applied.Count*valueBytes)
			t.Logf("%d of %d values applied; %.2f bytes sent per byte applied", applied.Count,
				values, ratio)
			if ratio < 1 || ratio > 2 {
				t.Error("want between 1 and 2 bytes sent per byte applied")
			}
		})
	}
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails
	return b
}
