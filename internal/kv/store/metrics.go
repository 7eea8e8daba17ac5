package store

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// metricsWait limits the wait for Pebble's metrics, which block while it writes its manifest.
// Status and monitoring must respond even if the disk hangs.
const metricsWait = 100 * time.Millisecond

// sizes is the part of Pebble's metrics that the store reports.
type sizes struct {
	diskBytes, blockCacheBytes int64
	memTableBytes              int64
	zombieMemTableBytes        int64 // flushed, but still referenced
}

// recentMetrics holds the last metrics of a database. It is safe for concurrent use.
type recentMetrics struct {
	last         atomic.Pointer[sizes]
	overdueReads atomic.Int32 // reads that have exceeded metricsWait, and still run
}

// fetchMetrics returns the current metrics of g, or the last ones while its disk does not respond.
// They are zero if no read has completed yet.
func (d *database) fetchMetrics(g *generation) *sizes {
	// While one read hangs, another would only add a goroutine and a wait.
	if g.metrics.overdueReads.Load() == 0 {
		d.refreshMetrics(g)
	}
	return cmp.Or(g.metrics.last.Load(), new(sizes))
}

// refreshMetrics starts a read of the metrics, and waits for at most metricsWait.
func (d *database) refreshMetrics(g *generation) {
	r := &g.metrics
	done := make(chan struct{}) // closed by the timer, or by the read if that stops the timer
	timeout := time.AfterFunc(metricsWait, func() {
		r.overdueReads.Add(1)
		close(done)
	})
	g.refs.Add(1) // the read may outlast the caller's reference
	go func() {
		m := pebbledb.Unwrap(g.db).Metrics()
		r.last.Store(&sizes{
			diskBytes: int64(m.DiskSpaceUsage()), blockCacheBytes: m.BlockCache.Size,
			memTableBytes:       int64(m.MemTable.Size),
			zombieMemTableBytes: int64(m.MemTable.ZombieSize),
		})
		d.release(g)
		inTime := timeout.Stop()
		if inTime {
			close(done)
		} else {
			r.overdueReads.Add(-1)
		}
	}()
	<-done
}
