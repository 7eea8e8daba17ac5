package driver

import (
	"slices"
	"time"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// latencySamples is the number of consecutive round trips that must agree before a window opens
	// or closes, so that a single stall changes nothing.
	latencySamples = 3
	// An open window spaces batches by 1/paceDivisor of the queueing delay, but at most by
	// maxPaceInterval. paceBurst batches may start ahead of that schedule.
	paceDivisor     = 2
	maxPaceInterval = 2 * time.Millisecond
	paceBurst       = 2
	// spreadBatches is the number of evenly spaced batches that fill one round trip. It leaves a
	// quarter of the Core's limit unused.
	spreadBatches = core.MaxInflightBatches * 3 / 4
	// floorTicks is the number of ticks with samples over which a latency floor is the minimum.
	floorTicks = 8
)

// window decides when a member starts its next batch of proposals or of reads.
//
// A batch's latency has two parts. The floor is one network round trip and, for a write, one sync;
// batches in flight together do not lengthen it. The rest is queueing delay: time spent running,
// waiting for a CPU or waiting for an earlier sync, on any member. More batches make that worse.
//
// While the floor dominates, the window is open, and a batch starts without waiting for earlier
// ones. Only a sustained stream of batches is paced, in proportion to the queueing delay. While the
// queueing delay dominates and many requests are outstanding, the window is closed: one batch is in
// flight at a time, and group commit makes it large.
//
// Network jitter counts as queueing delay, and can add up to maxPaceInterval. Simpler signals fail:
// the lowest batch latency as the floor mistakes a permanently busy CPU for a slow network, and the
// process's CPU usage does not show that another member or a local client is the bottleneck.
type window struct {
	group groupCommit
	// due is the time at which a waiting batch must be reconsidered, or zero.
	due       time.Time
	saturated bool      // the queueing delay exceeds the floor
	nextStart time.Time // when the next batch would start if all had kept their interval

	// One batch per round trip is timed. timedAt is zero if none is.
	timedID   uint64
	timedAt   time.Time
	latencies [latencySamples]time.Duration // the latest first
}

// demand describes the requests of one kind.
type demand struct {
	queued      int // waiting for the next batch
	expected    int // for group commit to wait for
	outstanding int // queued or in flight, now or recently
}

// admit schedules the next batch, given the number of batches in flight. If it returns true, the
// caller must start the batch now. Otherwise the loop must call it again at w.due, or when a batch
// completes.
func (w *window) admit(now time.Time, floor time.Duration, d demand, inflight int) bool {
	// The state changes only if all recent samples agree.
	lowestDelay := slices.Min(w.latencies[:]) - floor
	if lowestDelay > floor {
		w.saturated = true
	} else if w.saturated {
		highestDelay := slices.Max(w.latencies[:]) - floor
		w.saturated = highestDelay > floor
	}
	closed := w.saturated && d.outstanding >= groupMinRequests
	if closed && inflight == 0 {
		w.due = time.Time{}
		pause := w.group.planPause(now, w.latencies[0]-floor, d.queued, d.expected)
		if pause > 0 {
			w.due = now.Add(pause)
		}
		return w.due.IsZero()
	}
	w.reset()
	if closed {
		return false // the completion of the batch in flight wakes the loop
	}
	// Spread the batches over the round trip, so that they do not exhaust the Core's limit.
	spreadInterval := floor / spreadBatches
	interval := min(max(lowestDelay/paceDivisor, spreadInterval), maxPaceInterval)
	earliestStart := w.nextStart.Add(-paceBurst * interval)
	if inflight > 0 && now.Before(earliestStart) {
		w.due = earliestStart
		return false
	}
	// The schedule restarts after a pause, so that idle time does not allow a longer burst.
	if inflight == 0 || w.nextStart.Before(now) {
		w.nextStart = now
	}
	w.nextStart = w.nextStart.Add(interval)
	return true
}

// reset records that no batch is waiting for a timer.
func (w *window) reset() {
	w.due = time.Time{}
	w.group.waitingSince = time.Time{}
}

// recordStart records that batch id has started.
func (w *window) recordStart(id uint64, now time.Time) {
	if w.timedAt.IsZero() {
		w.timedID = id
		w.timedAt = now
	}
}

// recordCompletion records that the batches up to id have completed. It reports whether that added
// a sample to w.latencies. now is a function, so that the clock is read only for a sample.
func (w *window) recordCompletion(id uint64, now func() time.Time) bool {
	if w.timedAt.IsZero() || id < w.timedID {
		return false
	}
	copy(w.latencies[1:], w.latencies[:])
	w.latencies[0] = now().Sub(w.timedAt)
	w.timedAt = time.Time{}
	return true
}

// latencyFloor estimates the latency of a batch that never waits in a queue.
type latencyFloor struct {
	// network is measured with ReadIndex requests, which involve neither a disk nor the state
	// machine. A member that has no reads sends a probe, at most once per tick and only while its
	// writes overlap.
	network     recentMin
	sync        recentMin  // measured with the local writes of entries
	term        group.Term // in which the timed batches started
	probeWanted bool       // writes have overlapped since the last tick
	probed      bool       // a ReadIndex request was started since the last tick
}

func (f *latencyFloor) tick() {
	f.network.tick()
	f.sync.tick()
	f.probeWanted = false
	f.probed = false
}

// recentMin is the minimum of the samples from the last floorTicks ticks that had any.
type recentMin struct {
	value time.Duration   // zero without samples
	ticks []time.Duration // the minimum of each tick, the latest last
	fresh bool            // the current tick has a sample
}

func (m *recentMin) add(sample time.Duration) {
	if !m.fresh {
		if len(m.ticks) == floorTicks {
			m.ticks = slices.Delete(m.ticks, 0, 1)
		}
		m.ticks = append(m.ticks, sample)
		m.fresh = true
	}
	last := &m.ticks[len(m.ticks)-1]
	*last = min(*last, sample)
	m.value = slices.Min(m.ticks)
}

func (m *recentMin) tick() { m.fresh = false }
