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
type window struct {
	group groupCommit
	// due is the time at which a waiting batch must be reconsidered, or zero.
	due       time.Time
	saturated bool      // the queueing delay exceeds the floor
	paced     time.Time // when the next batch would start if all had kept their interval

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

// mayStart reports whether to start the next batch now, given the number of batches in flight. If
// not, the loop must call it again at w.due, or when a batch completes.
func (w *window) mayStart(now time.Time, floor time.Duration, d demand, inflight int) bool {
	delay := slices.Min(w.latencies[:]) - floor
	w.saturated = delay > floor || w.saturated && slices.Max(w.latencies[:])-floor > floor
	closed := w.saturated && d.outstanding >= groupMinRequests
	if closed && inflight == 0 {
		w.due = time.Time{}
		if pause := w.group.pause(now, w.latencies[0]-floor, d.queued, d.expected); pause > 0 {
			w.due = now.Add(pause)
		}
		return w.due.IsZero()
	}
	w.reset()
	if closed {
		return false
	}
	// Spread the batches over the round trip, so that they do not exhaust the Core's limit.
	interval := max(delay/paceDivisor, floor/(core.MaxInflightBatches*3/4))
	interval = min(interval, maxPaceInterval)
	if at := w.paced.Add(-paceBurst * interval); inflight > 0 && now.Before(at) {
		w.due = at
		return false
	}
	if inflight == 0 || w.paced.Before(now) {
		w.paced = now
	}
	w.paced = w.paced.Add(interval)
	return true
}

// reset records that no batch is waiting for a timer.
func (w *window) reset() { w.due, w.group.began = time.Time{}, time.Time{} }

// started records that batch id has started.
func (w *window) started(id uint64, now time.Time) {
	if w.timedAt.IsZero() {
		w.timedID, w.timedAt = id, now
	}
}

// completed records that the batches up to id have completed. It reports whether that added a
// sample to w.latencies.
func (w *window) completed(id uint64, now func() time.Time) bool {
	if w.timedAt.IsZero() || id < w.timedID {
		return false
	}
	copy(w.latencies[1:], w.latencies[:])
	w.latencies[0], w.timedAt = now().Sub(w.timedAt), time.Time{}
	return true
}

// latencyFloor estimates the latency of a batch that never waits in a queue.
type latencyFloor struct {
	// network is measured with ReadIndex requests, which involve neither a disk nor the state
	// machine. A member that has no reads sends a probe, at most once per tick and only while its
	// writes overlap.
	network, sync recentMin
	term          group.Term // in which the timed batches started
	probeWanted   bool
	probed        bool // a ReadIndex request was started since the last tick
}

func (f *latencyFloor) tick() {
	f.network.tick()
	f.sync.tick()
	f.probeWanted, f.probed = false, false
}

// recentMin is the minimum of the samples from the last floorTicks ticks that had any.
type recentMin struct {
	value time.Duration   // zero without samples
	ticks []time.Duration // the minimum of each tick, the latest last
	fresh bool            // the current tick has a sample
}

func (m *recentMin) add(sample time.Duration) {
	if !m.fresh {
		m.ticks = append(slices.Delete(m.ticks, 0, len(m.ticks)/floorTicks), sample)
		m.fresh = true
	}
	last := &m.ticks[len(m.ticks)-1]
	*last = min(*last, sample)
	m.value = slices.Min(m.ticks)
}

func (m *recentMin) tick() { m.fresh = false }

// observeLatency passes the batches that have completed to their windows.
func (l *Loop) observeLatency() {
	if s := l.Leadership(); s.Leader == 0 || s.Term != l.floor.term {
		// The latency of a batch that waits for an election says nothing about the load.
		l.batching.timedAt, l.readBatching.timedAt, l.floor.term = time.Time{}, time.Time{}, s.Term
		l.indexBatching.timedAt = time.Time{}
	}
	latest, _ := l.core.OwnBatch()
	l.batching.completed(latest.Seq-uint64(l.core.InflightBatches()), l.cfg.Now)
	if l.readBatching.completed(l.queue.id-uint64(l.core.InflightReads()), l.cfg.Now) {
		l.floor.network.add(l.readBatching.latencies[0])
	}
	confirmed := l.indexQueue.id - uint64(l.core.InflightIndexRequests())
	if l.indexBatching.completed(confirmed, l.cfg.Now) {
		l.floor.network.add(l.indexBatching.latencies[0])
	}
}

// startProposal proposes the next local batch, if it is due. Proposals from other members that
// group commit held back are passed to Raft just before it.
func (l *Loop) startProposal() {
	d, inflight := l.proposals.demand(), l.core.InflightBatches()
	l.floor.probeWanted = l.floor.probeWanted || d.queued > 0 && inflight > 0
	var now time.Time
	start := d.queued > 0 && l.core.CanPropose()
	if start {
		now = l.cfg.Now()
		start = l.batching.mayStart(now, l.floor.network.value+l.floor.sync.value, d, inflight)
	} else {
		l.batching.reset()
	}
	if len(l.forwarded) > 0 && l.batching.group.began.IsZero() {
		l.events = append(l.events, core.Receive{Messages: l.forwarded})
		l.forwarded = nil
	}
	if !start {
		return
	}
	b, commands := l.proposals.take()
	if b == nil {
		return
	}
	latest, _ := l.core.OwnBatch()
	l.events = append(l.events, core.Propose{Commands: commands})
	l.proposals.proposed(b, latest.Seq+1)
	l.batching.started(latest.Seq+1, now)
	if d.queued > len(b.commands) {
		l.Inbox.poke() // the window may have space for the next batch too
	}
}

// startRead confirms the queued reads with a single ReadIndex request, if it is due.
func (l *Loop) startRead() {
	d, inflight := l.reads.demand(), l.core.InflightReads()
	probe := d.queued == 0 && inflight == 0 && l.floor.probeWanted && !l.floor.probed
	if d.queued == 0 || !l.core.CanRead() {
		if l.readBatching.reset(); !probe {
			return
		}
	}
	if l.applier.Position().Config.IsQuorum(l.cfg.ID) {
		d.expected = 0 // the only voter's reads cost no messages, so group commit saves nothing
	}
	now := l.cfg.Now()
	if !probe && !l.readBatching.mayStart(now, l.floor.network.value, d, inflight) {
		return
	}
	id := l.queue.request(l.reads.take())
	l.events = append(l.events, core.Read{ID: id})
	l.readBatching.started(id, now)
	l.floor.probed = true
}

// startIndexRead is like startRead for the reads that wait only for their index.
func (l *Loop) startIndexRead() {
	d := l.indexReads.demand()
	if d.queued == 0 || !l.core.CanRequestIndex() {
		l.indexBatching.reset()
		return
	}
	now := l.cfg.Now()
	if !l.indexBatching.mayStart(now, l.floor.network.value, d, l.core.InflightIndexRequests()) {
		return
	}
	id := l.indexQueue.request(l.indexReads.take())
	l.events = append(l.events, core.RequestIndex{ID: id})
	l.indexBatching.started(id, now)
}
