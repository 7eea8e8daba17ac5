package explore

import (
	"fmt"
	"strings"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// kind is a kind of step, or a variation of one.
type kind uint8

const (
	// These steps do work that is pending.

	deliver kind = iota // deliver a packet, and lose the earlier ones on its link
	write               // complete the oldest pending log write
	apply               // apply the oldest pending committed entries
	resume              // process the events that were held back by batch
	tick                // one tick; only for healing, because most ticks have no visible effect

	// run does all pending work within a set of members, in order, until there is none.
	run

	// The remaining kinds are events, which the bounds of a search count.

	propose     // propose a command
	read        // begin a linearizable read
	reconfigure // propose the next configuration change of the setup
	transfer    // request a leadership transfer
	timer       // tick until the member sends something
	silence     // tick for four election timeouts, and lose all but the last messages
	leaderDown  // report, rightly or wrongly, that the leader's process has exited
	crash       // restart without the pending writes and the unflushed state
	tear        // crash in the middle of the oldest pending write
	flush       // make the state durable
	compact     // flush, and discard the applied part of the log
	corrupt     // fail the state machine
	offer       // send the state to a member whose state has failed
	report      // send the newest committed entry to a peer, as a core.KnownCommitted
	backfill    // send committed entries to a peer without a leader
	duplicate   // deliver a copy of a packet, and leave its link unchanged
	batch       // hold back an event, so that the next one shares its Core.Step
	lag         // write or apply, but report that only in a later step

	numKinds
)

var kindNames = [numKinds]string{
	deliver: "deliver", write: "write", apply: "apply", resume: "resume", tick: "tick", run: "run",
	propose: "propose", read: "read", reconfigure: "reconfigure", transfer: "transfer",
	timer: "timer", silence: "silence", leaderDown: "leader-down", crash: "crash", tear: "tear",
	flush: "flush", compact: "compact", corrupt: "corrupt", offer: "offer", report: "report",
	backfill: "backfill", duplicate: "duplicate", batch: "batch", lag: "lag",
}

func (k kind) String() string { return kindNames[k] }

func (k kind) isEvent() bool { return k > run }

// slot is the ID of a member, or witnessSlot.
type slot uint8

const witnessSlot slot = 0

const maxSlots = 6

// slots is a set of slots.
type slots uint8

func (s slots) has(member slot) bool   { return s&(1<<member) != 0 }
func (s slots) with(member slot) slots { return s | 1<<member }

func (s slots) String() string {
	var names []string
	for member := range slot(maxSlots) {
		if s.has(member) {
			names = append(names, fmt.Sprint(member))
		}
	}
	return strings.Join(names, " ")
}

// input is a step of one process. Its effect depends only on the state of that process.
type input struct {
	kind kind
	// variation is batch, lag or zero.
	variation kind
	// peer is the other member of a transfer, offer, report or backfill.
	peer slot
	// n is the number of entries that a tear keeps, the change to propose, or the index above which
	// a backfill begins. term is the term of a backfill's recipient.
	n, term uint8
	packet  *packet
}

// packet is something in transit. It has one of the payloads, and is immutable.
type packet struct {
	from, to slot

	message *raftpb.Message
	// backfill marks a message that does not come from a leader.
	backfill bool
	// state accompanies a MsgSnap. Without a message, it is the copy for a repair.
	state *state
	call  *core.WitnessCall
	event core.Event
	// boot is the boot of the member that a call comes from, or that its result is for.
	boot uint64

	// fingerprint is set when the packet is interned. Equal packets are then one pointer.
	fingerprint uint64
}

func (p *packet) isSnapshot() bool { return p.message.GetType() == raftpb.MsgSnap }
func (p *packet) isRepair() bool   { return p.message == nil && p.state != nil }

func (p *packet) String() string {
	return fmt.Sprintf("%d>%d %s", p.from, p.to, p.payload())
}

func (p *packet) payload() string {
	switch m := p.message; {
	case m != nil:
		return describe(m)
	case p.state != nil:
		return fmt.Sprintf("copy index=%d", p.state.position.Index)
	case p.call != nil && p.call.Data == nil:
		return "load"
	case p.call != nil:
		record, _ := group.DecodeWitnessRecord(p.call.Data)
		return fmt.Sprintf("swap term=%d engaged=%t", record.Term, record.Engaged)
	}
	if result, ok := p.event.(core.WitnessResult); ok {
		return fmt.Sprintf("result call=%d error=%v", result.Call.ID, result.Err)
	}
	return fmt.Sprintf("%T%+v", p.event, p.event)
}

func describe(m *raftpb.Message) string {
	name := m.GetType().String()
	switch m.GetType() {
	case core.MsgDurable:
		name = "MsgDurable"
	case raftpb.MsgBeat:
		name = "MsgCommitted"
	}
	text := fmt.Sprintf("%s term=%d", name, m.GetTerm())
	if m.GetIndex() != 0 {
		text += fmt.Sprintf(" index=%d logterm=%d", m.GetIndex(), m.GetLogTerm())
	}
	if m.GetCommit() != 0 {
		text += fmt.Sprintf(" commit=%d", m.GetCommit())
	}
	if len(m.GetEntries()) > 0 {
		text += fmt.Sprintf(" entries=%d", len(m.GetEntries()))
	}
	if m.GetReject() {
		text += " rejected"
	}
	return text
}

// choice is a step of the group.
type choice struct {
	slot slot
	input
	// at is the position of the packet in the network.
	at int
	// members is the set of a run.
	members slots
}

// String returns the choice as a line of a history.
func (c choice) String() string {
	var text string
	switch c.kind {
	case run:
		text = fmt.Sprint("run ", c.members)
	case deliver, duplicate:
		text = fmt.Sprint(c.kind, " ", c.packet)
	case transfer, offer, report, backfill:
		text = fmt.Sprint(c.kind, " ", c.slot, " to ", c.peer)
	case tear:
		text = fmt.Sprint("tear ", c.slot, " after ", c.n)
	default:
		text = fmt.Sprint(c.kind, " ", c.slot)
	}
	if c.variation != 0 {
		text = fmt.Sprint(c.variation, " ", text)
	}
	return text
}
