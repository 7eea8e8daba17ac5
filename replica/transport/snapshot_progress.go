package transport

import "time"

// progressLogInterval is the interval at which the progress of a transfer is logged.
const progressLogInterval = 5 * time.Second

// SnapshotProgress is the progress of an outgoing snapshot.
type SnapshotProgress struct {
	// SentBytes is the amount sent so far. TotalBytes is the estimated size of the snapshot, which
	// is at least SentBytes, or 0 if Config.SnapshotBytes is not set.
	SentBytes, TotalBytes int64
	// BytesPerSecond is the rate in the 5 to 10 s before the latest chunk.
	BytesPerSecond int64
	// SentAt is the time of the latest chunk.
	SentAt time.Time
}

// Remaining estimates the time to send the rest at the recent rate. ok is false if the rate or the
// size is unknown.
func (p SnapshotProgress) Remaining() (remaining time.Duration, ok bool) {
	rate := p.BytesPerSecond
	if rate == 0 || p.TotalBytes == 0 {
		return 0, false
	}
	seconds := float64(p.TotalBytes-p.SentBytes) / float64(rate)
	return time.Duration(min(seconds, 1e9) * float64(time.Second)), true
}

// progressMark is a point in a transfer. The zero value is its start.
type progressMark struct {
	elapsed time.Duration
	bytes   int64
}

// reportProgress updates the peer's status, and logs the progress periodically.
func (s *snapshotSender) reportProgress() {
	p := SnapshotProgress{SentBytes: s.bytes, SentAt: time.Now()}
	elapsed := p.SentAt.Sub(s.started)
	due := elapsed-s.logged.elapsed >= progressLogInterval
	if due {
		s.rateFrom, s.logged = s.logged, progressMark{elapsed, s.bytes}
	}
	if window := elapsed - s.rateFrom.elapsed; window > 0 {
		p.BytesPerSecond = int64(float64(s.bytes-s.rateFrom.bytes) / window.Seconds())
	}
	if s.totalBytes > 0 {
		p.TotalBytes = max(s.totalBytes, s.bytes)
	}
	s.p.mu.Lock()
	s.p.counts.Snapshot = p
	s.p.mu.Unlock()
	if !due {
		return
	}
	attributes := []any{"bytes", p.SentBytes, "bytes-per-second", p.BytesPerSecond}
	if remaining, ok := p.Remaining(); ok {
		attributes = append(attributes, "total-bytes", p.TotalBytes,
			"remaining", remaining.Round(time.Second).String())
	}
	s.log.Info("snapshot transfer in progress", attributes...)
}
