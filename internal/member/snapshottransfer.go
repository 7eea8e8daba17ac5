package member

import (
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/internal/member/snapshotrate"
	"github.com/kvorum/kvorum/replica/transport"
)

// Minimum bandwidths, in bytes per second, for snapshots sent to lagging members. Package
// snapshotrate raises the bandwidth as far as the foreground latency allows.
const (
	// slowSnapshotRate barely affects put latency, even if the receiver shares CPUs with the
	// members that serve the puts.
	slowSnapshotRate = 8 << 20
	// fastSnapshotRate applies while the cluster handles fewer than idleRequests requests per
	// second, and to snapshots that take at most a second at that rate.
	fastSnapshotRate = 64 << 20
	idleRequests     = 10
	// maxSnapshotSendTime limits the transfer time of a large snapshot, because the cluster
	// tolerates one failure fewer until the receiver has caught up.
	maxSnapshotSendTime = 5 * time.Minute
)

// snapshotPacer limits the bandwidth of outgoing snapshots.
type snapshotPacer struct {
	snapshotrate.Controller
	fixed    int64 // Tuning.SnapshotSendRate
	logBytes int64 // size of the Raft log that is retained for lagging members
	store    interface{ SnapshotBytes() int64 }
	rates    func() monitor.RateView

	sizeBytes atomic.Int64 // estimated when the latest transfer started
}

// estimate returns the size of a snapshot that starts now.
func (p *snapshotPacer) estimate() int64 {
	size := p.store.SnapshotBytes()
	p.sizeBytes.Store(size)
	return size
}

// rate returns the total bandwidth, in bytes per second, for the given number of concurrent
// snapshot transfers.
func (p *snapshotPacer) rate(states int) int64 {
	if p.fixed != 0 {
		return p.fixed
	}
	size := p.sizeBytes.Load()
	minRate := minSnapshotRate(p.rates(), int64(states)*size, max(size, p.logBytes))
	return p.Rate(time.Now(), transport.SnapshotChunkBytes, minRate)
}

// beginTransfer implements integrity.Member.SnapshotPacer.
func (p *snapshotPacer) beginTransfer() func() int64 {
	p.estimate()
	return func() int64 { return p.rate(1) }
}

// minSnapshotRate returns a rate at which stateBytes arrive before new writes fill half of the
// retained Raft log (logBytes). At a lower rate the receivers could need one snapshot after another
// and never catch up.
func minSnapshotRate(now monitor.RateView, stateBytes, logBytes int64) int64 {
	rate := max(slowSnapshotRate, stateBytes/int64(maxSnapshotSendTime/time.Second),
		int64(float64(stateBytes)*now.PutBytes/(float64(logBytes)/2)))
	if stateBytes <= fastSnapshotRate || max(now.Applied, now.Puts+now.Deletes+
		now.Ranges) < idleRequests {
		return max(rate, fastSnapshotRate)
	}
	return rate
}
