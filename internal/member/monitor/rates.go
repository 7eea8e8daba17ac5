package monitor

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
)

const (
	// rateInterval is the sampling interval of the counters, and rateSamples the number of samples
	// kept. Rates are computed between the oldest and the newest sample.
	rateInterval = time.Second
	rateSamples  = 6
)

// RateView holds a member's operations per second, averaged over the last five seconds.
type RateView struct {
	Puts     float64 `json:"puts_per_second"`
	Deletes  float64 `json:"deletes_per_second"`
	Ranges   float64 `json:"ranges_per_second"`
	Txns     float64 `json:"txns_per_second"`
	PutBytes float64 `json:"put_bytes_per_second"`
	Applied  float64 `json:"entries_per_second"`
}

// counters is one sample of the operation counters.
type counters struct {
	at                                          time.Time
	puts, deletes, ranges, txns, bytes, applied uint64
}

// rates holds the recent counter samples. It is safe for concurrent use.
type rates struct {
	mu      sync.Mutex
	samples []counters // oldest first, at most rateSamples
}

func (r *rates) add(c counters) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.samples) == rateSamples {
		r.samples = append(r.samples[:0], r.samples[1:]...)
	}
	r.samples = append(r.samples, c)
}

// now returns the current rates, which are zero until there are two samples.
func (r *rates) now() RateView {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.samples) < 2 {
		return RateView{}
	}
	first, last := r.samples[0], r.samples[len(r.samples)-1]
	seconds := last.at.Sub(first.at).Seconds()
	per := func(before, after uint64) float64 {
		if after <= before || seconds <= 0 { // installing a snapshot resets the counters
			return 0
		}
		return math.Round(float64(after-before)/seconds*10) / 10
	}
	return RateView{
		Puts: per(first.puts, last.puts), Deletes: per(first.deletes, last.deletes),
		Ranges: per(first.ranges, last.ranges),
		Txns:   per(first.txns, last.txns), PutBytes: per(first.bytes, last.bytes),
		Applied: per(first.applied, last.applied),
	}
}

// runSamples samples the counters once a second until ctx is done.
func (s *Meter) runSamples(ctx context.Context) {
	tick := wait.NewTicker(rateInterval)
	defer tick.Stop()
	for round := 1; ; round++ {
		n := s.Store.Counts()
		txns, _ := s.RequestCounts()
		st := s.Local.Leadership()
		s.commits.sample(uint64(st.Committed),
			st.Role == replica.Leader && s.Local.LogStatus().Last > st.Committed)
		s.Network.checkLeader(st.Role == replica.Leader)
		s.rates.add(counters{
			at: time.Now(), puts: n.Puts, deletes: n.Deletes, ranges: n.Reads,
			txns: txns, bytes: n.PutBytes, applied: uint64(s.Store.Position().Index),
		})
		s.sampleStages()
		if round%int(pingInterval/rateInterval) == 0 && s.rates.now() != (RateView{}) {
			s.Network.pingWhileActive()
		}
		s.stages.setIdle(true)
		if !wait.On(ctx, tick.C) {
			return
		}
		s.stages.setIdle(false)
	}
}

// commitWatch detects a leader that commits nothing. It is safe for concurrent use.
type commitWatch struct {
	mu      sync.Mutex
	index   uint64 // the commit index
	samples int    // consecutive samples with pending entries at that index
}

func (w *commitWatch) sample(committed uint64, pending bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.samples++; !pending || committed != w.index {
		w.index, w.samples = committed, 0
	}
}

func (w *commitWatch) isStalled(committed uint64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return committed == w.index && w.samples > int(health.StallLimit/rateInterval)
}

// recentMaxWindow is the minimum time that recentMax remembers a value. The maximum is twice that.
const recentMaxWindow = 2 * time.Second

// recentMax tracks the longest recent duration. It is safe for concurrent use.
type recentMax struct {
	mu                sync.Mutex
	since             time.Time // start of the current window
	current, previous time.Duration
}

// record adds a duration and returns the recent maximum. Pass 0 to only read it.
func (l *recentMax) record(took time.Duration) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if age := time.Since(l.since); age >= recentMaxWindow {
		l.previous, l.current, l.since = l.current, 0, time.Now()
		if age >= 2*recentMaxWindow {
			l.previous = 0
		}
	}
	l.current = max(l.current, took)
	return max(l.current, l.previous)
}
