package server

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/raft/witnessctl"
	"github.com/kvorum/kvorum/internal/server/local"
	"github.com/kvorum/kvorum/internal/server/monitor"
	"github.com/kvorum/kvorum/internal/server/snapshotrate"
	"github.com/kvorum/kvorum/internal/server/supervisor"
	"github.com/kvorum/kvorum/replica/group"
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
	local    *local.Member
	witness  func() *witnessctl.Status

	// urgent is set while the fixed rate would prolong an outage.
	urgent    atomic.Bool
	sizeBytes atomic.Int64 // estimated when the latest transfer started
}

// Start is the snapshotPacer's supervisor.Component. It suspends the fixed rate once the quorum has
// depended on a transfer for so long that writes time out.
func (p *snapshotPacer) Start(tasks *supervisor.Supervisor) {
	if p.fixed == 0 {
		return
	}
	hadQuorum := time.Now()
	tasks.GoEvery(p.local.ElectionTimeout(), func(context.Context) {
		if !p.quorumAwaitsSnapshot() {
			hadQuorum = time.Now()
		}
		urgent := time.Since(hadQuorum) > p.local.RequestTimeout()
		if !p.urgent.Swap(urgent) && urgent {
			p.local.Logger.Warn("ignoring --snapshot-send-rate while the quorum depends on a " +
				"member that is receiving a snapshot")
		}
	})
}

// quorumAwaitsSnapshot reports whether there is a quorum only with the receivers of snapshots.
func (p *snapshotPacer) quorumAwaitsSnapshot() bool {
	current, receivers := []group.MemberID{p.local.ID()}, []group.MemberID(nil)
	if w := p.witness(); w != nil && w.Engaged {
		current = append(current, w.ID)
	}
	for _, peer := range p.local.PeerStatuses() {
		if peer.SendingState {
			receivers = append(receivers, peer.ID)
		} else if peer.Active() {
			current = append(current, peer.ID)
		}
	}
	config := p.local.MemberTable().Config
	return !config.IsQuorum(current...) && config.IsQuorum(append(current, receivers...)...)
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
	if p.fixed != 0 && !p.urgent.Load() {
		return p.fixed
	}
	size := p.sizeBytes.Load()
	minRate := minSnapshotRate(p.rates(), int64(states)*size, max(size, p.logBytes))
	return max(p.fixed, p.Rate(time.Now(), transport.SnapshotChunkBytes, minRate))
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
