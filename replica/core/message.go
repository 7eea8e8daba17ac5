package core

import (
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
)

// CheckMessage validates a message that member self received from member from. It rejects messages
// that are misaddressed, malformed or for local use only. Every message from the network must pass
// it before being included in a Receive event.
func CheckMessage(m *raftpb.Message, from, self group.MemberID) error {
	switch t := m.GetType(); {
	case t < 0: // Raft uses the type as an index, and checks only the upper bound
		return fmt.Errorf("invalid message type %d", t)
	case raft.IsLocalMsg(t) && t != msgCommitted && t != MsgDurable, t == raftpb.MsgForgetLeader:
		return fmt.Errorf("local message %s received from a peer", t)
	case group.MemberID(m.GetFrom()) != from && t != raftpb.MsgTransferLeader:
		// In MsgTransferLeader, From is the transfer target.
		return fmt.Errorf("message %s from member %s arrived on the stream of member %s",
			m.GetType(),
			group.MemberID(m.GetFrom()), from)
	case group.MemberID(m.GetFrom()).IsWitness():
		return fmt.Errorf("message %s claims to be from a witness", t)
	case group.MemberID(m.GetTo()) != self:
		return fmt.Errorf("message %s is addressed to member %s, but this is member %s",
			m.GetType(),
			group.MemberID(m.GetTo()), self)
	case m.GetTerm() == 0 && t != raftpb.MsgProp && t != raftpb.MsgReadIndex && t != msgCommitted:
		return fmt.Errorf("message %s has no term", t) // Raft would treat it as local
	case t == raftpb.MsgSnap && raft.IsEmptySnap(m.GetSnapshot()):
		return fmt.Errorf("message %s has no snapshot", t)
	case t == raftpb.MsgProp && len(m.GetEntries()) == 0:
		return fmt.Errorf("message %s has no entries", t)
	case t == raftpb.MsgHeartbeatResp && len(m.GetContext()) > 0 &&
		len(m.GetContext()) < readContextBytes:
		return fmt.Errorf("message %s has an invalid context of %d bytes", t, len(m.GetContext()))
	}
	return checkEntries(m)
}

// readContextBytes is the length of the context in a heartbeat that confirms reads. The response
// echoes it, and Raft decodes it as an integer without checking the length.
const readContextBytes = 8

// checkEntries validates a message's entries. Raft assumes that they are contiguous.
func checkEntries(m *raftpb.Message) error {
	ents := m.GetEntries()
	for i, e := range ents {
		if e == nil {
			return fmt.Errorf("message %s contains a nil entry", m.GetType())
		}
		if m.GetType() != raftpb.MsgApp {
			continue
		}
		if want := m.GetIndex() + 1 + uint64(i); e.GetIndex() != want {
			return fmt.Errorf("message %s has entry %d where entry %d was expected", m.GetType(),
				e.GetIndex(), want)
		}
		if e.GetTerm() > m.GetTerm() || i > 0 && e.GetTerm() < ents[i-1].GetTerm() {
			return fmt.Errorf("message %s of term %d: entry %d has invalid term %d", m.GetType(),
				m.GetTerm(), e.GetIndex(), e.GetTerm())
		}
	}
	if m.GetType() == raftpb.MsgProp {
		for _, e := range ents {
			if err := checkProposal(e); err != nil {
				return fmt.Errorf("message %s: %w", m.GetType(), err)
			}
		}
	}
	return nil
}

// checkProposal rejects entries that a member never proposes. That includes leaving a joint
// configuration, which only the leader initiates.
func checkProposal(e *raftpb.Entry) (err error) {
	switch e.GetType() {
	case raftpb.EntryNormal:
		_, err = group.DecodeBatch(e.GetData())
	case raftpb.EntryConfChangeV2:
		_, err = group.DecodeChange(e.GetData())
	default:
		err = fmt.Errorf("unexpected entry type %s", e.GetType())
	}
	return err
}
