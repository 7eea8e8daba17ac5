package driver

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

func TestContactIsWithTheLeader(t *testing.T) {
	m := &Member{cfg: Config{Now: time.Now}}
	m.status.Store(&publishedStatus{Status: core.Status{Leader: 1}})
	m.recordContact(2)
	if !m.LastContact().IsZero() {
		t.Error("a message from a follower updated LastContact")
	}
	m.recordContact(1)
	if m.LastContact().IsZero() {
		t.Error("a message from the leader did not update LastContact")
	}
}

func TestOnlyLeadershipChangesAreSignaled(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(*core.Status)
		signaled bool
	}{
		"leader":       {func(s *core.Status) { s.Leader++ }, true},
		"term":         {func(s *core.Status) { s.Term++ }, true},
		"role":         {func(s *core.Status) { s.Role = core.Candidate }, true},
		"commit index": {func(s *core.Status) { s.Committed++ }, false},
	} {
		m := newManualMember(t, testConfig(t, 1, 2))
		before := &publishedStatus{Status: m.core.Status(), next: make(chan struct{})}
		c.change(&before.Status)
		m.status.Store(before)
		m.publish()
		if isClosed(before.next) != c.signaled || m.Leadership() != m.core.Status() {
			t.Errorf("%s: signaled %t, status %+v", name, isClosed(before.next), m.Leadership())
		}
	}
}

func TestStoppedMemberDoesNotLead(t *testing.T) {
	for role, want := range map[core.Role]core.Role{
		core.Leader: core.Follower, core.Learner: core.Learner,
	} {
		l := &Loop{Member: new(Member)}
		l.status.Store(&publishedStatus{core.Status{Role: role, Leader: 1}, make(chan struct{})})
		l.publishStopped()
		if l.Leadership() != (core.Status{Role: want}) {
			t.Errorf("%s: stopped with %+v", role, l.Leadership())
		}
	}
}

// sendHook is an Environment that passes each sent message to a function.
type sendHook struct {
	sentMessages
	sent func(*raftpb.Message)
}

func (h *sendHook) Send(_ group.MemberID, msgs []*raftpb.Message) {
	for _, msg := range msgs {
		h.sent(msg)
	}
}

func TestNewLeaderReportsItsRoleBeforeItSends(t *testing.T) {
	cfg, hook := testConfig(t, 1, 2), new(sendHook)
	cfg.Env = hook
	m := newManualMember(t, cfg)
	var roles []core.Role
	hook.sent = func(msg *raftpb.Message) {
		grant := &raftpb.Message{From: msg.To, To: msg.From, Term: msg.Term}
		switch msg.GetType() {
		case raftpb.MsgPreVote:
			grant.Type = raftpb.MsgPreVoteResp.Enum()
			m.Receive(2, []*raftpb.Message{grant})
		case raftpb.MsgVote:
			grant.Type = raftpb.MsgVoteResp.Enum()
			m.Receive(2, []*raftpb.Message{grant})
		case raftpb.MsgApp:
			roles = append(roles, m.Leadership().Role)
		}
	}
	for i := 0; len(roles) == 0 && i < 5*cfg.ElectionTicks; i++ {
		m.tick(1)
	}
	if len(roles) == 0 || roles[0] != core.Leader {
		t.Errorf("sent its appends as %v", roles)
	}
}
