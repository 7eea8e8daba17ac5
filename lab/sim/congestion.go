package sim

import (
	"math/rand/v2"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// This file has the runs with a narrow link or a slow disk, and the invariants of retries (R31).

// congestion describes a run in which nothing is lost or reordered, but one member is slow.
type congestion struct {
	member group.MemberID // 0 in all other runs
	// upRate and downRate limit each of the member's links in bytes per second, or are 0.
	upRate, downRate int
	// stallEvery is the mean time between stalls of its outgoing links, or 0.
	stallEvery time.Duration
	syncTime   time.Duration // added to each of its log syncs
}

// drawCongestion makes one run in eight congested, unless it is needed for something else.
func drawCongestion(rng *rand.Rand, p *profile) {
	if rng.IntN(2) == 0 {
		p.faults = append(p.faults, faultLostAppends)
	}
	if rng.IntN(8) != 0 || p.members < 3 || p.witness.enabled || p.realStore {
		return
	}
	p.congestion = congestion{
		member:     group.MemberID(1 + rng.IntN(p.members)),
		upRate:     pick(rng, 0, 3000, 10_000),
		downRate:   pick(rng, 0, 0, 30_000),
		stallEvery: pick(rng, 0, 10*time.Second),
		syncTime:   pick(rng, 0, 200*time.Millisecond, 5*time.Second),
	}
	p.faults, p.operators, p.lossAt, p.pipelineFrom = nil, 0, 0, 0
	p.dropPercent, p.repeatPercent, p.holdPercent, p.streamBreakPercent = 0, 0, 0, 0
	p.clients, p.valueBytes, p.inboxBytes, p.waitTicks = 8, 1500, 1<<20, 100
}

// transmit returns the delay of a message in a congested run, in which each link is a queue.
func (n *network) transmit(l link, sizeBytes int, latency time.Duration) time.Duration {
	c, now, q := n.w.profile.congestion, n.w.now, n.queues[l]
	rate := 0
	switch c.member {
	case l.from:
		rate = c.upRate
		if c.stallEvery > 0 && now > q.nextStall {
			if q.nextStall > 0 {
				q.free = max(q.free, now) + drawTime(n.w.rng, 0, 12*time.Second)
			}
			q.nextStall = max(q.free, now) + drawMean(n.w.rng, c.stallEvery)
		}
	case l.to:
		rate = c.downRate
	}
	if q.free = max(q.free, now); rate > 0 {
		q.free += time.Duration(sizeBytes) * time.Second / time.Duration(rate)
	}
	q.lastArrival = max(q.lastArrival, q.free+latency)
	n.queues[l] = q
	return q.lastArrival - now
}

// linkQueue is the state of a link in a congested run.
type linkQueue struct{ free, lastArrival, nextStall time.Duration }

// retryInvariants holds the state needed to check retries.
type retryInvariants struct {
	// abandoned holds the commands whose callers have received an error, with every member's tick
	// count at that time. Only commands with a unique value are recorded.
	abandoned map[string][]int
	forwarded map[memberTerm]*forwardedBytes
}

type memberTerm struct {
	member group.MemberID
	term   group.Term
}

// forwardedBytes counts the batches that a member has forwarded in one term.
type forwardedBytes struct {
	all, distinct int
	last          group.Origin
}

// abandon records that the caller of a write has been told that its outcome is unknown.
func (l *invariants) abandon(w *world, r *request) {
	if r.op.Value == "" {
		return
	}
	var ticks []int
	for _, m := range w.members {
		ticks = append(ticks, m.ticks)
	}
	l.abandoned[string(r.command)] = ticks
}

// checkForwarded checks that a proposal that m forwards has no abandoned command and, in a
// congested run, that retransmissions stay in proportion.
func (l *invariants) checkForwarded(m *member, msg *raftpb.Message) {
	key := memberTerm{m.id, m.driver.Leadership().Term}
	if l.forwarded[key] == nil {
		l.forwarded[key] = &forwardedBytes{}
	}
	f := l.forwarded[key]
	for _, e := range msg.GetEntries() {
		b, err := group.DecodeBatch(e.GetData())
		if err != nil || e.GetType() != raftpb.EntryNormal {
			continue
		}
		for _, command := range b.Commands {
			if l.abandoned[string(command)] != nil {
				m.w.fail("member %s forwards a command of batch %d after its caller has timed out",
					m.id, b.Origin.Seq)
			}
		}
		if f.all += len(e.GetData()); b.Origin.Boot != f.last.Boot || b.Origin.Seq > f.last.Seq {
			f.distinct, f.last = f.distinct+len(e.GetData()), b.Origin
		}
	}
	if m.w.profile.congestion.member != 0 && f.all > 2*f.distinct+8<<10 {
		m.w.fail("member %s has forwarded %d bytes for %d bytes of batches, although nothing "+
			"was lost", m.id, f.all, f.distinct)
	}
}

// checkAppended checks that the leader m appends an abandoned command only if a follower sent it
// within core.ForwardTimeouts.
func (l *invariants) checkAppended(m *member, term group.Term, entries []*raftpb.Entry) {
	for _, e := range entries {
		b, err := group.DecodeBatch(e.GetData())
		if err != nil || e.GetType() != raftpb.EntryNormal || group.Term(e.GetTerm()) != term {
			continue
		}
		for _, command := range b.Commands {
			ticks := l.abandoned[string(command)]
			if len(ticks) < int(m.id) {
				continue
			}
			if age := m.ticks - ticks[m.id-1]; b.Origin.Member == m.id ||
				age > core.ForwardTimeouts*electionTicks+1 {
				m.w.fail("leader %s appends a command of member %s %d ticks after its caller "+
					"has timed out", m.id, b.Origin.Member, age)
			}
		}
	}
}
