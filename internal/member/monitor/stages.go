package monitor

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/member/traffic"
	"github.com/kvorum/kvorum/replica/group"
)

// This file records the stages that a member's requests and those of its peers wait for.

// stageSample describes a member during one traffic.Interval. Its JSON form is part of the peer
// protocol. Durations are in milliseconds.
type stageSample struct {
	// Start is Unix time.
	Start int64 `json:"start"`
	// Leader is the last leader that the member knew in the interval, or 0.
	Leader group.MemberID `json:"leader"`
	// Election covers the times at which the member had lost its leader, or learned of a new term.
	Election traffic.Span `json:"elections,omitzero"`
	Learner  bool         `json:"learner,omitempty"`
	Sync     stageTime    `json:"sync,omitzero"`
	Apply    stageTime    `json:"apply,omitzero"`
	Links    []linkTiming `json:"links"`
	// Pause is the longest pause that was noticed in the interval.
	Pause pause `json:"pause,omitzero"`
}

// stageTime sums the operations of one stage.
type stageTime struct {
	Count float32 `json:"count"`
	Total float32 `json:"total"`
}

func (t *stageTime) add(other stageTime) {
	t.Count += other.Count
	t.Total += other.Total
}

func (t stageTime) mean() float64 { return float64(t.Total / max(t.Count, 1)) }

// linkTiming describes the link to one peer.
type linkTiming struct {
	Peer    group.MemberID `json:"peer"`
	Learner bool           `json:"learner,omitempty"`
	// Connected is set if the peer was connected at any time in the interval.
	Connected bool `json:"connected,omitempty"`
	// RoundTrip has a value for each second in which the round-trip time was known. Best is the
	// shortest one since the member's start, and Peak the longest one in the interval.
	RoundTrip stageTime `json:"round_trip,omitzero"`
	Best      float32   `json:"best,omitempty"`
	Peak      float32   `json:"peak,omitempty"`
}

// Stopwatch sums durations without a lock. The zero value is ready for use.
type Stopwatch struct{ count, total atomic.Int64 }

// Add records one operation.
func (w *Stopwatch) Add(took time.Duration) {
	w.count.Add(1)
	w.total.Add(int64(took))
}

// take returns and resets the sums.
func (w *Stopwatch) take() stageTime {
	return stageTime{float32(w.count.Swap(0)), millis(time.Duration(w.total.Swap(0)))}
}

func millis(d time.Duration) float32 { return float32(d.Microseconds()) / 1000 }

// stageHistory holds the samples of the last traffic.Retention.
type stageHistory struct {
	mu      sync.Mutex
	samples []stageSample // oldest first; only the last one changes
	// term is the latest term with a known leader, or 0 before the first.
	term group.Term
	// idleSince is when the sampling goroutine began to wait for its tick; zero while it works.
	idleSince time.Time
	// resumed is when the process last resumed from a pause.
	resumed time.Time
	// unsampled is a pause that no sample has yet.
	unsampled pause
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
	h.unsampled = pause{traffic.SpanOf(h.resumed.Add(-late), h.resumed)}
}

// takeLocked returns and resets the sums of w. It returns nothing if they may include a pause.
func (h *stageHistory) takeLocked(w *Stopwatch) stageTime {
	taken := w.take()
	h.detectPauseLocked() // a request for the samples can run before the late tick
	if time.Since(h.resumed) < resumeTime {
		return stageTime{}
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
		h.samples = slices.DeleteFunc(h.samples, func(old stageSample) bool {
			isFuture := old.Start >= start // the clock was set back
			return isFuture || start-old.Start > int64(traffic.Retention/time.Second)
		})
		h.samples = append(h.samples, s.newStageSample(start))
	}
	current := &h.samples[len(h.samples)-1]
	if election {
		began := now.Add(-rateInterval - detectionTime).UnixMilli()
		current.Election.From = cmp.Or(current.Election.From, began)
		current.Election.To = now.UnixMilli()
	}
	if st.Leader != 0 {
		current.Leader = st.Leader
	}
	current.Sync.add(h.takeLocked(&s.syncTimes))
	current.Apply.add(h.takeLocked(s.Applies))
	if h.unsampled.Millis() > current.Pause.Millis() {
		current.Pause = h.unsampled
	}
	h.unsampled = pause{}
	for i := range current.Links {
		l := &current.Links[i]
		if !s.Local.Connected(l.Peer) {
			continue
		}
		l.Connected = true
		d := s.Network.delayTo(l.Peer)
		if d.current > 0 {
			l.RoundTrip.add(stageTime{1, millis(d.current)})
			l.Best = millis(d.best)
			l.Peak = max(l.Peak, millis(d.current))
		}
	}
}

func (s *Meter) newStageSample(start int64) stageSample {
	sample := stageSample{Start: start, Learner: s.Local.IsLearner()}
	for _, m := range s.Local.Members() {
		if m.ID != s.Local.ID() {
			sample.Links = append(sample.Links, linkTiming{Peer: m.ID, Learner: m.IsLearner})
		}
	}
	return sample
}

// stagesBetween returns the samples of a time range and of the intervals next to it. The result is
// not nil.
func (s *Meter) stagesBetween(from, to time.Time) []stageSample {
	s.sampleStages()
	s.stages.mu.Lock()
	defer s.stages.mu.Unlock()
	all := []stageSample{}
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
