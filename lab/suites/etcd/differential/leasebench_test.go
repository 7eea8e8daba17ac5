package differential

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// BenchmarkManyLeasesExpire measures puts on three members while 100,000 leases, each with one key,
// expire together. A leadership transfer aligns their deadlines. Run it on its own:
//
//	go test -run '^$' -bench ManyLeasesExpire -benchtime 1x .
func BenchmarkManyLeasesExpire(b *testing.B) {
	for _, program := range [][]string{shared.subject, shared.etcd} {
		b.Run(filepath.Base(program[0]), func(b *testing.B) {
			for range b.N {
				manyLeasesExpire(b, program)
			}
		})
	}
}

const (
	massLeases  = 100_000
	massTTL     = 45 // seconds: longer than it takes to grant them
	massClients = 256
	massWriters = 8
)

func manyLeasesExpire(b *testing.B, program []string) {
	s := newSide(b, "leases", program, 3)
	startSides(s)
	defer s.cluster.Kill(s.cluster.Members...)
	ctx := b.Context()
	start := time.Now()
	var next atomic.Int64
	var granting sync.WaitGroup
	for c := range massClients {
		granting.Go(func() {
			leases, kv := pb.NewLeaseClient(s.conns[c%3]), s.kv(c%3)
			for id := next.Add(1); id <= massLeases; id = next.Add(1) {
				_, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: id, TTL: massTTL})
				if err == nil {
					_, err = kv.Put(ctx, &pb.PutRequest{
						Key: fmt.Appendf(nil, "lease/%d", id), Lease: id,
					})
				}
				if err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	granting.Wait()
	b.Logf("granted %d leases with a key each in %v", massLeases, time.Since(start))
	moved := moveLeader(b, s)
	idle := s.measurePuts(ctx, time.Now().Add(5*time.Second), nil)
	deadline := moved.Add((massTTL - 1) * time.Second)
	time.Sleep(time.Until(deadline))
	var gone time.Time
	busy := s.measurePuts(ctx, deadline.Add(2*time.Minute), func() bool {
		resp, err := s.kv(0).Range(ctx, &pb.RangeRequest{
			Key: []byte("lease/"), RangeEnd: []byte("lease0"), CountOnly: true,
		})
		if err == nil && resp.Count < massLeases && gone.IsZero() {
			gone = time.Now()
		}
		return err == nil && resp.Count == 0
	})
	b.Logf("the keys were deleted within %v", time.Since(gone))
	b.ReportMetric(idle.at(99), "idle-p99-ms")
	b.ReportMetric(busy.at(50), "p50-ms")
	b.ReportMetric(busy.at(99), "p99-ms")
	b.ReportMetric(busy.at(100), "max-ms")
	b.ReportMetric(float64(len(busy)), "puts")
}

// moveLeader transfers leadership and returns the time of the transfer.
func moveLeader(b *testing.B, s *side) time.Time {
	for i, conn := range s.conns {
		st, err := pb.NewMaintenanceClient(conn).Status(b.Context(), &pb.StatusRequest{})
		if err != nil {
			b.Fatal(err)
		}
		if st.Leader != st.Header.MemberId {
			continue
		}
		other, err := pb.NewMaintenanceClient(s.conns[(i+
			1)%3]).Status(b.Context(), &pb.StatusRequest{})
		if err != nil {
			b.Fatal(err)
		}
		if _, err := pb.NewMaintenanceClient(conn).MoveLeader(b.Context(),
			&pb.MoveLeaderRequest{TargetID: other.Header.MemberId}); err != nil {
			b.Fatal(err)
		}
		return time.Now()
	}
	b.Fatal("the cluster has no leader")
	return time.Time{}
}

type latencies []time.Duration

// at returns a percentile in milliseconds. l must be sorted.
func (l latencies) at(percent int) float64 {
	return float64(l[min(len(l)-1, len(l)*percent/100)].Microseconds()) / 1000
}

// measurePuts runs massWriters writers until end or until done, which is polled, returns true.
func (s *side) measurePuts(ctx context.Context, end time.Time, done func() bool) latencies {
	var mu sync.Mutex
	var all latencies
	var over atomic.Bool
	var writing sync.WaitGroup
	for w := range massWriters {
		writing.Go(func() {
			for i := 0; !over.Load() && time.Now().Before(end); i++ {
				start := time.Now()
				_, err := s.kv(w%3).Put(ctx, &pb.PutRequest{
					Key: fmt.Appendf(nil, "put/%d", w), Value: fmt.Appendf(nil, "%d", i),
				})
				took := time.Since(start)
				mu.Lock()
				all = append(all, took)
				mu.Unlock()
				if err != nil {
					return
				}
			}
		})
	}
	for done != nil && time.Now().Before(end) && !done() {
		time.Sleep(100 * time.Millisecond)
	}
	if done != nil {
		over.Store(true)
	}
	writing.Wait()
	slices.Sort(all)
	return all
}
