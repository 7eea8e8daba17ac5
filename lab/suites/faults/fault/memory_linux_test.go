package fault

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/lab/harness"
)

const budgetMiB = 128

var budgetFlag = fmt.Sprintf("--memory-budget=%dMiB", budgetMiB)

// memoryLoad sends up to count requests on as many workers. If it fills the member, it ends when a
// write is rejected for lack of memory. Otherwise every request must be served.
type memoryLoad struct {
	name           string
	workers, count int
	fills          bool
	send           func(ctx context.Context, conn *grpc.ClientConn, i int) error
	// disturb, if set, runs before each request, on the connections of another client. No request
	// may be rejected because of it.
	disturb func(ctx context.Context, conn *grpc.ClientConn) error
}

var (
	manyKeys    = memoryLoad{"keys", 8, 20_000, false, putKeys(32, 1<<30), nil}
	largeValues = memoryLoad{"1 MiB values", 64, 300, false, putLargeValue, nil}
	memoryLoads = []memoryLoad{
		manyKeys,
		{"history", 8, 20_000, false, putKeys(32, 1000), nil},
		{"long keys", 8, 1000, false, putKeys(4000, 1<<30), nil},
		{"leases", 512, 2_000_000, true, grantLease, nil},
		largeValues,
		{"stalled watchers", 8, 400, false, putLargeValue, stallWatcher},
	}
)

func grantLease(ctx context.Context, conn *grpc.ClientConn, _ int) error {
	_, err := pb.NewLeaseClient(conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 3600})
	return err
}

// stallWatcher opens a watch that is never read.
func stallWatcher(ctx context.Context, conn *grpc.ClientConn) error {
	watch, err := pb.NewWatchClient(conn).Watch(ctx)
	if err != nil {
		return err
	}
	create := &pb.WatchCreateRequest{Key: []byte("k"), RangeEnd: []byte("l")}
	_ = watch.Send(&pb.WatchRequest{ // the member may have reset the stream
		RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create},
	})
	return nil
}

// putKeys returns a function that puts 100 of that many keys in one transaction.
func putKeys(keyBytes, keys int) func(context.Context, *grpc.ClientConn, int) error {
	return func(ctx context.Context, conn *grpc.ClientConn, i int) error {
		txn := &pb.TxnRequest{}
		for k := range 100 {
			put := &pb.PutRequest{Key: fmt.Appendf(nil, "%0*d", keyBytes, (100*i+k)%keys)}
			txn.Success = append(txn.Success,
				&pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
		}
		_, err := pb.NewKVClient(conn).Txn(ctx, txn)
		return err
	}
}

var largeValue = sync.OnceValue(func() []byte { return randomBytes(1 << 20) })

func putLargeValue(ctx context.Context, conn *grpc.ClientConn, i int) error {
	_, err := pb.NewKVClient(conn).Put(ctx,
		&pb.PutRequest{Key: fmt.Append(nil, "k", i%100), Value: largeValue()})
	return err
}

// dialAll opens several connections to each member.
func dialAll(b *trial) (conns []*grpc.ClientConn) {
	for i := range 8 * b.Size {
		conns = append(conns, dial(b.Members[i%b.Size]))
	}
	return conns
}

// run sends the load. It retries the requests that a member rejects because its memory is full or
// too many requests are in flight, and those that time out at a follower that has fallen behind the
// saturated quorum. Any other error fails the test.
func (l memoryLoad) run(t *testing.T, b *trial) {
	conns, others := dialAll(b), dialAll(b)
	ctx, cancel := context.WithTimeout(t.Context(), 3*phaseMax)
	defer cancel()
	errFull := errors.New("memory budget exceeded")
	var served, full, busy, late atomic.Int64
	err := concurrently(l.workers, l.count, func(i int) error {
		if l.disturb != nil {
			if err := l.disturb(ctx, others[i%len(others)]); err != nil {
				return err
			}
		}
		for delay := pollPause; ; delay = min(2*delay, time.Second) {
			switch err := l.send(ctx, conns[i%len(conns)], i); {
			case err == nil:
				served.Add(1)
				return nil
			case errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests):
				busy.Add(1)
			case b.Size > 1 && errors.Is(err, rpctypes.ErrGRPCTimeout):
				late.Add(1)
			case !strings.Contains(err.Error(), errFull.Error()):
				return err
			case l.fills:
				return errFull
			default:
				full.Add(1)
			}
			if err := pause(ctx, delay); err != nil {
				return err
			}
		}
	})
	t.Logf("%d requests served; retries: %d rejected for memory, %d for too many requests, "+
		"%d timed out", served.Load(), full.Load(), busy.Load(), late.Load())
	if served.Load() == 0 || l.fills && !errors.Is(err, errFull) || !l.fills && err != nil {
		t.Fatalf("the load did not end as expected: %v", err)
	}
	if l.disturb != nil && full.Load()+busy.Load() > 0 {
		t.Error("requests were rejected because of another client")
	}
}

// checkMemory samples the anonymous memory of the members, which the kernel cannot evict, while f
// runs. The test fails if a member exceeds its budget.
func checkMemory(t *testing.T, b *trial, phase string, f func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	result := make(chan int, 1)
	go func() {
		peakKiB := 0
		for pause(ctx, 5*time.Millisecond) == nil {
			for _, m := range b.Members {
				status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", m.PID())) // may be down
				_, text, _ := strings.Cut(string(status), "RssAnon:")
				var kib int
				if _, err := fmt.Sscan(text, &kib); err == nil {
					peakKiB = max(peakKiB, kib)
				}
			}
		}
		result <- peakKiB >> 10
	}()
	f()
	cancel()
	peak := <-result
	if t.Logf("%s: %d of %d MiB", phase, peak, budgetMiB); peak == 0 || peak > budgetMiB {
		t.Fail()
	}
}

func (b *trial) mustRestart(t *testing.T, victims []int) {
	must(t, errors.Join(b.start(victims), b.serving(t.Context())))
}

// TestMemoryBudget loads members as far as their budget admits, kills them and restarts them.
func TestMemoryBudget(t *testing.T) {
	requireHeavy(t)
	test := func(l memoryLoad, size int) {
		t.Run(fmt.Sprintf("%s on %d", l.name, size), func(t *testing.T) {
			b := startTrial(t, harness.Config{Size: size, Flags: []string{budgetFlag}})
			checkMemory(t, b, "load", func() { l.run(t, b) })
			must(t, b.kill(seq(size)))
			checkMemory(t, b, "restart", func() { b.mustRestart(t, seq(size)) })
		})
	}
	for _, l := range memoryLoads {
		test(l, 1)
	}
	test(largeValues, members)
}

// TestMemoryBudgetDuringSnapshot sends a snapshot to a member whose index exceeds its budget.
func TestMemoryBudgetDuringSnapshot(t *testing.T) {
	requireHeavy(t)
	b := startTrial(t, harness.Config{Flags: append([]string{budgetFlag}, lagFlags...)})
	checkMemory(t, b, "load", func() { manyKeys.run(t, b) })
	victim := []int{members - 1}
	must(t, b.kill(victim))
	ctx, cancel := context.WithTimeout(t.Context(), phaseMax)
	defer cancel()
	for deleted := 0; deleted < 100; { // these deletes fill the Raft log
		_, err := b.kv(0).DeleteRange(ctx, &pb.DeleteRangeRequest{Key: largeValue()})
		if err == nil {
			deleted++
		} else if pause(ctx, pollPause) != nil {
			t.Fatal(err)
		}
	}
	checkMemory(t, b, "snapshot", func() { b.mustRestart(t, victim) })
	if !strings.Contains(b.Members[victim[0]].Logged(), "applied snapshot") {
		t.Fatal("the member did not install a snapshot")
	}
}
