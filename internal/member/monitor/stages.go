package monitor

import (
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
	// Election is set if the member lost its leader, or learned of a new term.
	Election bool         `json:"election,omitempty"`
	Learner  bool         `json:"learner,omitempty"`
	Sync     stageTime    `json:"sync,omitzero"`
	Apply    stageTime    `json:"apply,omitzero"`
	Links    []linkTiming `json:"links"`
	// Pause is the longest pause that was noticed in the interval.
	Pause pause `json:"pause,omitzero"`
}

// pause is a time for which the process did not run.
type pause struct {
	// End is Unix time. Took is the least that the pause has lasted; it can be a rateInterval more.
	End  int64   `json:"end"`
	Took float32 `json:"took"`
}

// overlaps reports whether a pause can have delayed a request that has ended in an interval.
func (p pause) overlaps(start int64) bool {
	const margin = int64(rateInterval/time.Second) + 1 // both times are rounded down
	began := p.End - int64(p.Took/1000) - margin
	return p.Took > 0 && began < start+intervalSeconds && p.End+1 >= start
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
	// unsampled is the longest pause since the previous sample.
	unsampled pause
}

// If the process is paused, as by SIGSTOP or a frozen virtual machine, the sync and the apply in
// progress seem to last for the whole pause. A late tick reveals the pause: unlike the rest of the
// sampling, the wait for the tick never depends on the disk.
const (
	// maxTickWait is the longest wait for a tick that is not a pause. The ticker itself takes up to
	// one and a half intervals.
	maxTickWait = rateInterval * 8 / 5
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
	waited := time.Since(h.idleSince)
	if h.idleSince.IsZero() || waited <= maxTickWait {
		return
	}
	h.resumed = time.Now()
	if took := millis(waited - rateInterval); took > h.unsampled.Took {
		h.unsampled = pause{End: h.resumed.Unix(), Took: took}
	}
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
	start := time.Now().Truncate(traffic.Interval).Unix()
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
	current.Election = current.Election || election
	if st.Leader != 0 {
		current.Leader = st.Leader
	}
	current.Sync.add(h.takeLocked(&s.syncTimes))
	current.Apply.add(h.takeLocked(s.Applies))
	if h.unsampled.Took > current.Pause.Took {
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
		isNeeded := sample.Start <= to.Unix() || sample.Pause.overlaps(to.Unix())
		if isNeeded && sample.Start >= from.Add(-traffic.Interval).Unix() {
			sample.Links = slices.Clone(sample.Links)
			all = append(all, sample)
		}
	}
	return all
}
