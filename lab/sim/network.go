package sim

import (
	"bytes"
	"errors"
	"io"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// network carries serialized messages between members, and drops, duplicates, delays and reorders
// them.
type network struct {
	w *world
	// cuts counts the active faults that cut each link.
	cuts map[link]int
	// queues holds the state of each link in a congested run.
	queues map[link]linkQueue
	// losingAppends is the member whose entries are being lost, or 0; see loseAppends.
	losingAppends group.MemberID
	// losses counts how often all messages in flight were dropped.
	losses int
	// tap, if set, is called with every message that is sent. Tests use it.
	tap func(from group.MemberID, m *raftpb.Message)
	// buf is reused to encode messages.
	buf []byte
}

// link is one direction between two members.
type link struct{ from, to group.MemberID }

// heal removes all network faults.
func (n *network) heal() {
	clear(n.cuts)
	p := &n.w.profile
	p.dropPercent, p.repeatPercent, p.holdPercent, p.streamBreakPercent = 0, 0, 0, 0
	p.farDelays = nil
	p.congestion = congestion{}
}

// cut cuts links for the given duration. A link stays cut until all overlapping faults have ended.
func (n *network) cut(links []link, duration time.Duration) {
	for _, l := range links {
		n.cuts[l]++
	}
	n.w.after(duration, func() {
		if n.w.healing {
			return
		}
		for _, l := range links {
			n.cuts[l]--
		}
	})
}

func (n *network) isCut(from, to group.MemberID) bool { return n.cuts[link{from, to}] > 0 }

// lose drops all messages in flight.
func (n *network) lose() { n.losses++ }

// after schedules a delivery, unless lose is called first.
func (n *network) after(delay time.Duration, arrive func()) {
	losses := n.losses
	n.w.after(delay, func() {
		if n.losses == losses {
			arrive()
		}
	})
}

func (n *network) chance(percent int) bool { return percent > 0 && n.w.rng.IntN(100) < percent }

// delay returns a random latency for a message.
func (n *network) delay(from, to group.MemberID) time.Duration {
	p := &n.w.profile
	d := drawTime(n.w.rng, p.delayMin, p.delayMax) + p.farDelay(from) + p.farDelay(to)
	if n.chance(p.holdPercent) {
		n.w.counts[MessagesReordered]++
		d += drawTime(n.w.rng, 0, 2*electionTicks*tickInterval)
	}
	return d
}

// send sends one message.
func (n *network) send(from group.MemberID, m *raftpb.Message) {
	w := n.w
	to := group.MemberID(m.GetTo())
	w.invariants.sends(w.members[from-1], m)
	if n.tap != nil {
		n.tap(from, m)
	}
	w.invariants.noteReport(m)
	if n.isCut(from, to) || n.chance(w.profile.dropPercent) ||
		from == n.losingAppends && len(m.GetEntries()) > 0 {
		w.counts[MessagesLost]++
		if m.GetType() == raftpb.MsgProp {
			w.counts[ForwardsLost]++
		}
		return
	}
	b, err := proto.MarshalOptions{}.MarshalAppend(n.buf[:0], m)
	if err != nil {
		w.fail("failed to encode message %s: %w", m.GetType(), err)
		return
	}
	n.buf = b
	copies := 1
	if n.chance(w.profile.repeatPercent) {
		w.counts[MessagesRepeated]++
		copies = 2
	}
	late := from == n.losingAppends && m.GetType() == core.MsgDurable
	if late {
		copies += 3
	}
	for i := range copies {
		arrived := &raftpb.Message{}
		if err := proto.Unmarshal(b, arrived); err != nil {
			w.fail("failed to decode message %s: %w", m.GetType(), err)
			return
		}
		delay := n.delay(from, to)
		if w.profile.congestion.member != 0 {
			n.after(n.transmit(link{from, to}, len(b), delay), func() {
				if !w.healing { // healing replaces the links, with their queues
					n.deliver(from, to, arrived)
				}
			})
			continue
		}
		if late && i > 0 {
			delay += drawTime(w.rng, 0, 3*electionTicks*tickInterval)
		}
		n.after(delay, func() { n.deliver(from, to, arrived) })
	}
}

// deliver delivers a message, unless the link is cut or the recipient is down.
func (n *network) deliver(from, to group.MemberID, m *raftpb.Message) {
	w := n.w
	target := w.members[to-1]
	if n.isCut(from, to) || !target.up {
		w.counts[MessagesLost]++
		return
	}
	if err := core.CheckMessage(m, from, to); err != nil {
		w.fail("member %s sent an invalid message: %w", from, err)
		return
	}
	w.counts[Messages]++
	target.whenReceiving(from, func() {
		w.trace.note("message", uint64(from)<<32|uint64(to), uint64(m.GetType()),
			m.GetTerm()<<32|m.GetIndex())
		if t := m.GetType(); t == raftpb.MsgApp || t == raftpb.MsgHeartbeat || t == raftpb.MsgSnap {
			target.heard = target.ticks
		}
		target.driver.Receive(from, []*raftpb.Message{m})
	})
}

// carry delivers an event that is not a Raft message to another member, subject to the same loss
// and delay.
func (n *network) carry(from, to group.MemberID, arrive func(at *member)) {
	w := n.w
	if n.isCut(from, to) || n.chance(w.profile.dropPercent) {
		return
	}
	n.after(n.delay(from, to), func() {
		if at := w.members[to-1]; at.up && !n.isCut(from, to) {
			at.whenRunning(func() { arrive(at) })
		}
	})
}

// stream sends a snapshot, and reports the result to done on the sender.
func (n *network) stream(
	from, to group.MemberID, m *raftpb.Message, state []byte, done func(ok bool),
) {
	w := n.w
	back := func(ok bool) { w.after(n.delay(from, to), func() { done(ok) }) }
	if n.isCut(from, to) {
		back(false)
		return
	}
	w.counts[SnapshotsSent]++
	var r io.Reader = bytes.NewReader(state)
	if n.chance(w.profile.streamBreakPercent) {
		w.counts[SnapshotsBroken]++
		r = io.MultiReader(bytes.NewReader(state[:w.rng.IntN(len(state)+1)]), brokenStream{})
	}
	n.after(n.delay(from, to)+drawTime(w.rng, 0, time.Second), func() {
		target := w.members[to-1]
		if n.isCut(from, to) || !target.up || target.paused {
			back(false)
			return
		}
		target.receiveSnapshot(from, m, r, back)
	})
}

// brokenStream is a reader that fails. It follows the delivered part of an interrupted stream.
type brokenStream struct{}

func (brokenStream) Read([]byte) (int, error) { return 0, errors.New("the stream was interrupted") }

// snapshotMessage returns a copy of m for a snapshot at pos, which may be ahead of the position
// that m was created for.
func snapshotMessage(m *raftpb.Message, pos group.Position) *raftpb.Message {
	out := proto.Clone(m).(*raftpb.Message)
	out.Snapshot = &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
		Index:     new(uint64(pos.Index)),
		Term:      new(uint64(pos.Term)),
		ConfState: pos.Config.ConfState(),
	}}
	return out
}
