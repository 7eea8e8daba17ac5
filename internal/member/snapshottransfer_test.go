package member

import (
	"testing"

	"github.com/kvorum/kvorum/internal/member/monitor"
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
