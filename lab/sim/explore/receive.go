package explore

import (
	"errors"
	"fmt"
	"math"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// This file has the packets that package driver sends or screens on behalf of the Core.

// accepts reports whether the driver would pass p to the member now. Otherwise p has to wait.
func (v *view) accepts(p *packet) bool {
	switch {
	case p.isSnapshot():
		// Only one state is staged at a time, and a snapshot is stepped by itself.
		return !v.installing && !v.holding
	case p.isRepair():
		// These are the conditions of Loop.stepRepair.
		return v.corrupt && v.Role != core.Leader && v.Committed >= p.state.position.Index &&
			p.state.position.Index >= v.floor && !v.writing && !v.applyLags && !v.holding
	case p.backfill:
		return !v.holding
	}
	return true
}

// receive returns the events for a packet.
func (m *member) receive(p *packet, out *output) ([]core.Event, error) {
	if p.isRepair() {
		m.state.staged = *p.state
		if err := m.applier.Repair(m.log, p.state.position); err != nil {
			return nil, err
		}
		return []core.Event{core.Repaired{Position: m.applier.Position()}}, nil
	}
	switch event := p.event.(type) {
	case nil:
	case core.KnownCommitted:
		event.Missing = lastOf(m.raftLog).before(point{event.Term, event.Index})
		m.missing = event.Missing
		return []core.Event{event}, nil
	default:
		if p.boot != 0 && p.boot != m.log.boot {
			return nil, nil // the caller has crashed
		}
		return []core.Event{event}, nil
	}

	err := core.CheckMessage(p.message, group.MemberID(p.from), group.MemberID(m.id))
	if err != nil {
		return nil, err
	}
	messages := []*raftpb.Message{proto.CloneOf(p.message)} // Raft may modify it
	if p.isSnapshot() {
		m.state.staged = *p.state
		sent := core.SnapshotSent{Member: group.MemberID(m.id), OK: true}
		out.packets = append(out.packets, &packet{from: m.id, to: p.from, event: sent})
	}
	if p.backfill {
		if m.core.Status().Leader != 0 {
			return nil, nil
		}
		messages = append(messages, &raftpb.Message{Type: raftpb.MsgForgetLeader.Enum()})
	}
	return []core.Event{core.Receive{Messages: messages}}, nil
}

// sendUnrequested sends the packet of an offer, a report or a backfill.
func (m *member) sendUnrequested(in input, out *output) error {
	p, status := &packet{from: m.id, to: in.peer}, m.core.Status()
	switch in.kind {
	case offer:
		p.state = new(m.state.current)
	case report:
		committed := pointAt(m.raftLog, status.Committed)
		p.event = core.KnownCommitted{Term: committed.term, Index: committed.index}
	case backfill: // as Loop.serveBackfill builds it
		above, committed := uint64(in.n), uint64(status.Committed)
		term, err1 := m.log.Term(above)
		entries, err2 := m.log.Entries(above+1, committed+1, math.MaxUint64)
		if err := errors.Join(err1, err2); err != nil {
			return fmt.Errorf("read entries for a backfill: %w", err)
		}
		p.backfill = true
		p.message = &raftpb.Message{
			Type: raftpb.MsgApp.Enum(), From: new(uint64(m.id)), To: new(uint64(in.peer)),
			Term:  new(max(uint64(in.term), uint64(status.Term))),
			Index: &above, LogTerm: &term, Commit: &committed, Entries: entries,
		}
	}
	out.packets = append(out.packets, p)
	return nil
}
