package driver

import (
	"time"

	"github.com/kvorum/kvorum/replica/core"
)

// This file starts the batches of proposals and reads when their windows allow it; see window.

// observeLatency passes the batches that have completed to their windows.
func (l *Loop) observeLatency() {
	if s := l.Leadership(); s.Leader == 0 || s.Term != l.floor.term {
		// The latency of a batch that waits for an election does not reflect the load.
		l.batching.timedAt = time.Time{}
		l.readBatching.timedAt = time.Time{}
		l.indexBatching.timedAt = time.Time{}
		l.floor.term = s.Term
	}
	// Batches complete in order, so those in flight are the most recent ones.
	latest, _ := l.core.OwnBatch()
	l.batching.recordCompletion(latest.Seq-uint64(l.core.InflightBatches()), l.cfg.Now)
	l.observeReads(&l.readBatching, l.queue.id-uint64(l.core.InflightReads()))
	l.observeReads(&l.indexBatching, l.indexQueue.id-uint64(l.core.InflightIndexRequests()))
}

// observeReads records that the requests of w up to id are confirmed. Their latency is also a
// sample of the network's.
func (l *Loop) observeReads(w *window, id uint64) {
	sampled := w.recordCompletion(id, l.cfg.Now)
	if sampled {
		l.floor.network.add(w.latencies[0])
	}
}

// startProposal proposes the next local batch, if it is due. Proposals from other members that
// group commit held back are passed to Raft just before it.
func (l *Loop) startProposal() {
	d := l.proposals.demand()
	inflight := l.core.InflightBatches()
	if d.queued > 0 && inflight > 0 {
		l.floor.probeWanted = true // the window needs the floor only when writes overlap
	}
	now, admitted := l.admitProposal(d, inflight)
	if len(l.forwarded) > 0 && !l.batching.group.isWaiting() {
		l.events = append(l.events, core.Receive{Messages: l.forwarded})
		l.forwarded = nil
	}
	if !admitted {
		return
	}
	b, commands := l.proposals.take()
	if b == nil {
		return // all queued commands were withdrawn
	}
	latest, _ := l.core.OwnBatch()
	seq := latest.Seq + 1 // the Core assigns this number in the next step
	l.events = append(l.events, core.Propose{Commands: commands})
	l.proposals.recordInflight(b, seq)
	l.batching.recordStart(seq, now)
	if d.queued > len(b.commands) {
		l.Inbox.poke() // the window may have space for the next batch too
	}
}

// admitProposal passes the demand to the window. It returns the current time and true if the next
// batch starts now.
func (l *Loop) admitProposal(d demand, inflight int) (time.Time, bool) {
	if d.queued == 0 || !l.core.CanPropose() {
		l.batching.reset()
		return time.Time{}, false
	}
	now := l.cfg.Now()
	floor := l.floor.network.value + l.floor.sync.value
	admitted := l.batching.admit(now, floor, d, inflight)
	return now, admitted
}

// startRead confirms the queued reads with a single ReadIndex request, if it is due.
func (l *Loop) startRead() {
	d := l.reads.demand()
	inflight := l.core.InflightReads()
	// A probe is a request without reads, which only measures the network; see latencyFloor.
	probe := d.queued == 0 && inflight == 0 && l.floor.probeWanted && !l.floor.probed
	if d.queued == 0 || !l.core.CanRead() {
		l.readBatching.reset()
		if !probe {
			return
		}
	}
	if l.isSoleVoter() {
		d.expected = 0 // the only voter's reads cost no messages, so group commit saves nothing
	}
	now := l.cfg.Now()
	if !probe {
		admitted := l.readBatching.admit(now, l.floor.network.value, d, inflight)
		if !admitted {
			return
		}
	}
	id := l.queue.request(l.reads.take())
	l.events = append(l.events, core.Read{ID: id})
	l.readBatching.recordStart(id, now)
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
	admitted := l.indexBatching.admit(now, l.floor.network.value, d, l.core.InflightIndexRequests())
	if !admitted {
		return
	}
	id := l.indexQueue.request(l.indexReads.take())
	l.events = append(l.events, core.RequestIndex{ID: id})
	l.indexBatching.recordStart(id, now)
}
