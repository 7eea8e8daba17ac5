package driver

import (
	"io"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// failingState is a core.Repairable whose Apply always fails.
type failingState struct {
	positionOnly
	err error
	// writes makes a failing Apply advance the position.
	writes   bool
	onRepair func()
}

func (s *failingState) Failure() error                        { return s.err }
func (s *failingState) Stage(group.Position, io.Reader) error { return nil }

func (s *failingState) Apply(_ []group.Entry, pos group.Position) error {
	s.err = errTest
	if s.writes {
		s.pos = pos
	}
	return s.err
}

func (s *failingState) Repair(pos group.Position, _ func(group.StateMachine) error) error {
	s.onRepair()
	s.pos, s.err = pos, nil
	return nil
}

func TestLeaderWithoutSuccessorIsRepaired(t *testing.T) {
	for writes, want := range map[bool]core.Role{false: core.Leader, true: core.Follower} {
		cfg := testConfig(t, 1, 2)
		state := &failingState{positionOnly: *cfg.StateMachine.(*positionOnly), writes: writes}
		cfg.StateMachine = state
		m := newManualMember(t, cfg)
		m.Inbox.put(Item{event: core.Campaign{}})
		for _, kind := range []raftpb.MessageType{
			raftpb.MsgPreVoteResp, raftpb.MsgVoteResp, raftpb.MsgAppResp,
		} {
			m.tick(1)
			m.Inbox.put(Item{event: core.Receive{Messages: []*raftpb.Message{{
				Type: kind.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(2)),
				Index: new(uint64(2)),
			}}}})
		}
		m.tick(2)
		if role := m.Leadership().Role; role != core.Leader || state.err == nil {
			t.Fatalf("before the repair, the member is a %s with the failure %v", role, state.err)
		}

		state.onRepair = func() {
			if role := m.Leadership().Role; role != want {
				t.Errorf("batch written %t: repaired as a %s, want %s", writes, role, want)
			}
		}
		done := m.Repair(state.pos, nil)
		m.tick(4) // too few for the leader to lose its quorum
		select {
		case err := <-done:
			if err != nil {
				t.Errorf("batch written %t: %v", writes, err)
			}
		default:
			t.Errorf("batch written %t: the repair has not completed", writes)
		}
	}
}
