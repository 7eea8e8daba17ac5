package core

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

// TestFollowerReadCountsTowardQuorum checks that the leader responds immediately if it forms a
// quorum with the requesting follower, and sends heartbeats otherwise.
func TestFollowerReadCountsTowardQuorum(t *testing.T) {
	for n, want := range map[int]raftpb.MessageType{
		2: raftpb.MsgReadIndexResp, 3: raftpb.MsgReadIndexResp, 4: raftpb.MsgHeartbeat,
		5: raftpb.MsgHeartbeat,
	} {
		w := newWorld(t, n)
		leader, follower := w.members[0], w.members[1]
		w.step(leader, Campaign{})
		w.settle()
		w.step(follower, Read{ID: 1})
		question := leader.inbox
		if len(question) != 1 || question[0].GetType() != raftpb.MsgReadIndex {
			t.Fatalf("%d members: the follower sent %v", n, question)
		}
		fx, err := leader.core.Step(Receive{Messages: question})
		if err != nil {
			t.Fatal(err)
		}
		if len(fx.Messages) == 0 {
			t.Fatalf("%d members: the leader sent nothing", n)
		}
		for _, m := range fx.Messages {
			if m.GetType() != want {
				t.Errorf("%d members: the leader sent %s, want %s", n, m.GetType(), want)
			}
		}
	}
}

// TestFollowerReadWaitsForCommit checks that a leader serves no read index before it has
// committed an entry in its term.
func TestFollowerReadWaitsForCommit(t *testing.T) {
	w := newWorld(t, 3)
	leader := w.members[0]
	w.step(leader, Campaign{})
	for leader.core.Status().Role != Leader {
		for _, m := range w.members {
			in := m.inbox
			m.inbox = nil
			w.step(m, Receive{Messages: in})
			if leader.core.Status().Role == Leader {
				break
			}
			w.writeLog(m)
		}
	}
	fx, err := leader.core.Step(Receive{Messages: []*raftpb.Message{{
		Type: raftpb.MsgReadIndex.Enum(), From: new(uint64(2)), To: new(uint64(1)),
		Entries: []*raftpb.Entry{{Data: []byte("ctx")}},
	}}})
	if err != nil || leader.core.Status().CommittedInTerm {
		t.Fatalf("%v, %+v", err, leader.core.Status())
	}
	for _, m := range fx.Messages {
		if m.GetType() == raftpb.MsgReadIndexResp {
			t.Errorf("the leader responded with %v", m)
		}
	}
}
