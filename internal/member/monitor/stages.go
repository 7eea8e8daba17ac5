package monitor

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/latency"
	"github.com/kvorum/kvorum/internal/cluster/traffic"
	"github.com/kvorum/kvorum/replica/group"
)

// This file records the stages that a member's requests and those of its peers wait for.

// Stopwatch sums durations without a lock. The zero value is ready for use.
type Stopwatch struct{ count, total atomic.Int64 }

// Add records one operation.
func (w *Stopwatch) Add(took time.Duration) {
	w.count.Add(1)
	w.total.Add(int64(took))
}

// take returns and resets the sums.
func (w *Stopwatch) take() latency.StageTime {
	return latency.StageTime{
		Count: float32(w.count.Swap(0)), Total: millis(time.Duration(w.total.Swap(0))),
	}
}

func millis(d time.Duration) float32 { return float32(d.Microseconds()) / 1000 }

// stageHistory holds the samples of the last traffic.Retention.
type stageHistory struct {
	mu      sync.Mutex
	samples []latency.StageSample // oldest first; only the last one changes
	// term is the latest term with a known leader, or 0 before the first.
	term group.Term
	// idleSince is when the sampling goroutine began to wait for its tick; zero while it works.
	idleSince time.Time
	// resumed is when the process last resumed from a pause.
	resumed time.Time
	// unsampled is a pause that no sample has yet.
	unsampled latency.Pause
}

// If the process is paused, as by SIGSTOP or a frozen virtual machine, the sync and the apply in
// progress seem to last for the whole pause. A late tick reveals the pause: unlike the rest of the
// sampling, the wait for the tick never depends on the disk.
const (
	// maxTickDelay is the longest delay of a tick that is not a pause.
	maxTickDelay = 500 * time.Millisecond
	// resumeTime is how long the operations that a pause has interrupted take to be recorded.
	resumeTime = 2 * rateInterval
)

// setIdle records that the sampling goroutine begins or ends its wait for a tick.
func (h *stageHistory) setIdle(idle bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.detectPauseLocked()
	h.idleSince = time.Time{}
	if idle {
		h.idleSince = time.Now()
	}
}

func (h *stageHistory) detectPauseLocked() {
	if h.idleSince.IsZero() {
		return
	}
	// This is the latest time for which wait.Ticker can have set the tick.
	due := h.idleSince.Add(rateInterval / 2).Truncate(rateInterval).Add(rateInterval)
	late := time.Since(h.idleSince) - due.Sub(h.idleSince) // a step of the clock is no pause
	if late <= maxTickDelay {
		return
	}
	h.resumed = time.Now()
	h.unsampled = latency.Pause{Span: traffic.SpanOf(h.resumed.Add(-late), h.resumed)}
}

// takeLocked returns and resets the sums of w. It returns nothing if they may include a pause.
func (h *stageHistory) takeLocked(w *Stopwatch) latency.StageTime {
	taken := w.take()
	h.detectPauseLocked() // a request for the samples can run before the late tick
	if time.Since(h.resumed) < resumeTime {
		return latency.StageTime{}
	}
	return taken
}

// sampleStages adds what has happened since the previous call to the current interval.
func (s *Meter) sampleStages() {
	h := &s.stages
	h.mu.Lock()
	defer h.mu.Unlock()
	// Read the clock under the lock: an older reading would look like a clock that was set back.
	now := time.Now()
	start := now.Truncate(traffic.Interval).Unix()
	st := s.Local.Leadership()
	election := h.term != 0 && (st.Leader == 0 || st.Term != h.term)
	if st.Leader != 0 {
		h.term = st.Term
	}
	if len(h.samples) == 0 || h.samples[len(h.samples)-1].Start != start {
		h.samples = slices.DeleteFunc(h.samples, func(old latency.StageSample) bool {
			isFuture := old.Start >= start // the clock was set back
			return isFuture || start-old.Start > int64(traffic.Retention/time.Second)
		})
		h.samples = append(h.samples, s.newStageSample(start))
	}
	current := &h.samples[len(h.samples)-1]
	if election {
		began := now.Add(-rateInterval - latency.DetectionTime).UnixMilli()
		current.Election.From = cmp.Or(current.Election.From, began)
		current.Election.To = now.UnixMilli()
	}
	if st.Leader != 0 {
		current.Leader = st.Leader
	}
	current.Sync.Add(h.takeLocked(&s.syncTimes))
	current.Apply.Add(h.takeLocked(s.Applies))
	if h.unsampled.Millis() > current.Pause.Millis() {
		current.Pause = h.unsampled
	}
	h.unsampled = latency.Pause{}
	for i := range current.Links {
		l := &current.Links[i]
		if !s.Local.Connected(l.Peer) {
			continue
		}
		l.Connected = true
		d := s.Network.delayTo(l.Peer)
		if d.current > 0 {
			l.RoundTrip.Add(latency.StageTime{Count: 1, Total: millis(d.current)})
			l.Best = millis(d.best)
			l.Peak = max(l.Peak, millis(d.current))
		}
	}
}

func (s *Meter) newStageSample(start int64) latency.StageSample {
	sample := latency.StageSample{Start: start, Learner: s.Local.IsLearner()}
	for _, m := range s.Local.Members() {
		if m.ID != s.Local.ID() {
			sample.Links = append(sample.Links,
				latency.LinkTiming{Peer: m.ID, Learner: m.IsLearner})
		}
	}
	return sample
}

// stagesBetween returns the samples of a time range and of the intervals next to it. The result is
// not nil.
func (s *Meter) stagesBetween(from, to time.Time) []latency.StageSample {
	s.sampleStages()
	s.stages.mu.Lock()
	defer s.stages.mu.Unlock()
	all := []latency.StageSample{}
	for _, sample := range s.stages.samples {
		// A pause is recorded at its end, which can be long after the range.
		isNeeded := sample.Start <= to.Unix() || sample.Pause.Overlaps(traffic.SpanOf(from, to))
		if isNeeded && sample.Start >= from.Add(-traffic.Interval).Unix() {
			sample.Links = slices.Clone(sample.Links)
			all = append(all, sample)
		}
	}
	return all
}
