package server

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/server/snapshotrate"
	"github.com/kvorum/kvorum/replica"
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
	sizeBytes atomic.Int64 // estimated when the latest transfer started
}

// estimateSnapshot returns the size of a snapshot that starts now.
func (s *Server) estimateSnapshot() int64 {
	size := s.store.SnapshotBytes()
	s.sendRate.sizeBytes.Store(size)
	return size
}

// snapshotRate returns the total bandwidth, in bytes per second, for the given number of concurrent
// snapshot transfers.
func (s *Server) snapshotRate(states int) int64 {
	if fixed := s.cfg.Tuning.SnapshotSendRate; fixed != 0 {
		return fixed
	}
	size := s.sendRate.sizeBytes.Load()
	minRate := minSnapshotRate(s.rates.now(), int64(states)*size,
		max(size, cmp.Or(s.cfg.Limits.LogCatchUpBytes, replica.DefaultLogCatchUpBytes)))
	return s.sendRate.Rate(time.Now(), transport.SnapshotChunkBytes, minRate)
}

// minSnapshotRate returns a rate at which stateBytes arrive before new writes fill half of the
// retained Raft log (logBytes). At a lower rate the receivers could need one snapshot after another
// and never catch up.
func minSnapshotRate(now RateView, stateBytes, logBytes int64) int64 {
	rate := max(slowSnapshotRate, stateBytes/int64(maxSnapshotSendTime/time.Second),
		int64(float64(stateBytes)*now.PutBytes/(float64(logBytes)/2)))
	if stateBytes <= fastSnapshotRate || max(now.Applied, now.Puts+now.Deletes+
		now.Ranges) < idleRequests {
		return max(rate, fastSnapshotRate)
	}
	return rate
}

// snapshotTransfers returns the progress of the snapshots that this member is sending.
func (s *Server) snapshotTransfers() (all []memberspb.SnapshotTransfer) {
	for _, p := range s.PeerStatuses() {
		if remaining, ok := p.Snapshot.Remaining(); ok {
			all = append(all, memberspb.SnapshotTransfer{
				To: p.ID.String(), SentBytes: p.Snapshot.SentBytes,
				TotalBytes: p.Snapshot.TotalBytes, BytesPerSecond: p.Snapshot.BytesPerSecond,
				RemainingSeconds: remaining.Seconds(),
				IdleSeconds:      time.Since(p.Snapshot.SentAt).Seconds(),
			})
		}
	}
	return all
}
