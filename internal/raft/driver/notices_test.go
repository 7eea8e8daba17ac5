package driver

import (
	"fmt"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// sentMessages is an Environment that records the messages sent.
type sentMessages struct {
	Environment
	list []string
}

func (s *sentMessages) Send(to group.MemberID, msgs []*raftpb.Message) {
	for _, m := range msgs {
		s.list = append(s.list,
			fmt.Sprintf("%s to %d: %d entries, commit %d", m.GetType(), to, len(m.GetEntries()),
				m.GetCommit()))
	}
}

// TestCommitNotices checks that a notice is held until the next entries, a read index or its
// deadline.
func TestCommitNotices(t *testing.T) {
	sent := &sentMessages{}
	now := time.Unix(1, 0)
	l := &Loop{Member: &Member{cfg: Config{
		Env: sent, Now: func() time.Time { return now },
	}}}
	msg := func(
		typ raftpb.MessageType, to, commit uint64, entries ...*raftpb.Entry,
	) *raftpb.Message {
		return &raftpb.Message{Type: typ.Enum(), To: new(to), Commit: new(commit), Entries: entries}
	}
	entry := &raftpb.Entry{
		Data: group.Batch{Origin: group.Origin{Member: 3, Boot: 1, Seq: 1}}.Encode(),
	}
	expect := func(what string, want ...string) {
		t.Helper()
		if fmt.Sprint(sent.list) != fmt.Sprint(want) {
			t.Errorf("%s: sent %q, want %q", what, sent.list, want)
		}
		sent.list = nil
	}
	l.send([]*raftpb.Message{msg(raftpb.MsgApp, 2, 5)})
	expect("notices alone")
	if l.notices.due != now.Add(noticeDelay) {
		t.Error("nothing will release the notice")
	}
	l.send([]*raftpb.Message{msg(raftpb.MsgApp, 2, 6, entry)})
	expect("entries after notices", "MsgApp to 2: 1 entries, commit 6")
	if !l.notices.due.IsZero() {
		t.Error("the next notice would inherit the deadline of a superseded one")
	}
	now = now.Add(noticeDelay)
	l.Alarm()
	expect("nothing is left")
	l.send([]*raftpb.Message{msg(raftpb.MsgApp, 2, 7)})
	l.send([]*raftpb.Message{msg(raftpb.MsgReadIndexResp, 2, 0)})
	expect("notices before a read index", "MsgApp to 2: 0 entries, commit 7",
		"MsgReadIndexResp to 2: 0 entries, commit 0")
	l.send([]*raftpb.Message{msg(raftpb.MsgApp, 2, 8)})
	now = now.Add(noticeDelay)
	l.Alarm()
	expect("notices past their deadline", "MsgApp to 2: 0 entries, commit 8")
}

func TestSparseCommitsAreAnnouncedImmediately(t *testing.T) {
	sent, now := &sentMessages{}, time.Unix(1, 0)
	l := &Loop{Member: &Member{cfg: Config{Env: sent, Now: func() time.Time { return now }}}}
	for _, c := range []struct {
		commits   int
		interval  time.Duration
		immediate bool
	}{
		{20, 2 * sparseInterval, true},
		{1, time.Millisecond, true},
		{50, time.Millisecond, false},
		{1, time.Hour, false},
		{2, time.Second, true},
	} {
		for range c.commits {
			sent.list, now = nil, now.Add(c.interval)
			l.send([]*raftpb.Message{{Type: raftpb.MsgApp.Enum(), To: new(uint64(2))}})
			l.releaseNoticesFor([]core.Apply{{}})
		}
		if (len(sent.list) > 0) != c.immediate || l.notices.due.IsZero() != c.immediate {
			t.Errorf("%+v: sent %q, due at %v", c, sent.list, l.notices.due)
		}
	}
}
