package store

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// metricsWait limits the wait for Pebble's metrics, which block while it writes its manifest.
// Status and monitoring must respond even if the disk hangs.
const metricsWait = 100 * time.Millisecond

// recentMetrics holds the last metrics of a database. It is safe for concurrent use.
type recentMetrics struct {
	last    atomic.Pointer[pebble.Metrics]
	overdue atomic.Int32 // reads that have exceeded metricsWait, and still run
}

// metrics returns the current metrics of g, or the last ones while its disk does not respond.
func (d *database) metrics(g *generation) *pebble.Metrics {
	if r := &g.metrics; r.overdue.Load() == 0 {
		done := make(chan struct{})
		timeout := time.AfterFunc(metricsWait, func() {
			r.overdue.Add(1)
			close(done)
		})
		g.refs.Add(1)
		go func() {
			r.last.Store(g.db.Metrics())
			if d.release(g); timeout.Stop() {
				close(done)
			} else {
				r.overdue.Add(-1)
			}
		}()
		<-done
	}
	return cmp.Or(g.metrics.last.Load(), new(pebble.Metrics))
}
