package server

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/server/monitor"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/transport"
)

// TestSnapshotRate checks that snapshots are throttled under load, as long as they still arrive in
// time, and are fast when the cluster is idle.
func TestSnapshotRate(t *testing.T) {
	const log = 1 << 30
	busy, idle := monitor.RateView{Applied: 200, PutBytes: 1e5},
		monitor.RateView{Applied: 3, Ranges: 4}
	for _, c := range []struct {
		now   monitor.RateView
		bytes int64
		want  int64
	}{
		{busy, 2 << 30, 8 << 20},
		{monitor.RateView{Ranges: 200}, 2 << 30, 8 << 20},
		{busy, 64 << 20, 64 << 20},
		{busy, 64<<20 + 1, 8 << 20},
		{busy, 30 << 30, (30 << 30) / 300},
		{idle, 2 << 30, 64 << 20},
		{idle, 30 << 30, (30 << 30) / 300},
		// The transfer takes 10 s, in which the log grows by 500 MiB.
		{monitor.RateView{Applied: 1000, PutBytes: 50 << 20}, 2 << 30, 200 << 20},
	} {
		if got := minSnapshotRate(c.now, c.bytes, log); got != c.want {
			t.Errorf("a snapshot of %d bytes gets %d bytes per second with %+v, want %d", c.bytes,
				got, c.now, c.want)
		}
	}
}

// oneTransfer connects all peers, and sends a snapshot to one of them.
type oneTransfer struct{ to atomic.Uint64 }

func (o *oneTransfer) PeerStatus(id group.MemberID) transport.PeerStatus {
	return transport.PeerStatus{Since: time.Now(), SendingState: uint64(id) == o.to.Load()}
}

func TestFixedSnapshotRateDoesNotProlongAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, m := newTestServer(t)
		learner, err := s.Cluster.MemberAdd(t.Context(), &pb.MemberAddRequest{
			PeerURLs: []string{"http://h:3"}, IsLearner: true,
		})
		if err != nil {
			t.Fatal(err)
		}
		transfer := new(oneTransfer)
		s.Local.Transport, s.pacer.fixed = transfer, 1<<16
		s.pacer.Start(s.tasks)
		for _, step := range []struct {
			name  string
			to    uint64
			lasts time.Duration
			fixed bool
		}{
			{"a learner", learner.Member.ID, time.Minute, true},
			{"one of two voters, briefly", 0xb, 5 * time.Second, true},
			{"one of two voters", 0xb, 5 * time.Second, false},
			{"a learner again", learner.Member.ID, 2 * time.Second, true},
		} {
			transfer.to.Store(step.to)
			<-time.After(step.lasts)
			synctest.Wait()
			if rate := s.pacer.rate(1); (rate == s.pacer.fixed) != step.fixed {
				t.Errorf("%s: %d bytes per second", step.name, rate)
			}
		}
		_ = s.tasks.Stop(m.Close)
	})
}
