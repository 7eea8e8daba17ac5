package core

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

func TestWhichAppendsAreWritten(t *testing.T) {
	state := func(term, vote, commit uint64) *raftpb.Message {
		return &raftpb.Message{Term: &term, Vote: &vote, Commit: &commit}
	}
	for name, c := range map[string]struct {
		m       *raftpb.Message
		written bool
	}{
		"only responses": {&raftpb.Message{}, false},
		"only a commit":  {state(2, 0, 9), false},
		"a vote":         {state(2, 3, 0), true},
		"a term":         {state(3, 0, 0), true},
	} {
		w := LogWriter{term: 2}
		b, written := w.batchOf(c.m)
		if written != c.written || written && (!b.Sync || b.HardState.GetVote() != c.m.GetVote()) {
			t.Errorf("%s: written %t as %+v", name, written, b)
		}
	}
}

// TestCommitNeverCoversItsOwnWrite checks the commit index that a torn write can leave behind.
func TestCommitNeverCoversItsOwnWrite(t *testing.T) {
	w := LogWriter{term: 1}
	b, _ := w.batchOf(&raftpb.Message{
		Term: new(uint64(1)), Commit: new(uint64(9)), Entries: numbered(5, &raftpb.Entry{}),
	})
	if got := b.HardState.GetCommit(); got != 4 {
		t.Errorf("commit index %d, want 4", got)
	}
}

func TestSaveCommit(t *testing.T) {
	w := ledByOne(t, 1)
	m := w.members[0]
	w.must(m.writer.SaveCommit())
	writes := m.log.Stats().Writes
	w.must(m.writer.SaveCommit())
	if got := m.log.HardState().GetCommit(); got != 2 || m.log.Stats().Writes != writes {
		t.Errorf("commit index %d, %d needless writes", got, m.log.Stats().Writes-writes)
	}
}

// TestResponsesAloneDoNotTouchTheLog uses a writer without a log. Such a Write may run concurrently
// with Prepare and Idle.
func TestResponsesAloneDoNotTouchTheLog(t *testing.T) {
	m := &raftpb.Message{Responses: []*raftpb.Message{{To: new(uint64(2))}}}
	if _, remote, err := new(LogWriter).Write([]Append{{m}}); len(remote) != 1 || err != nil {
		t.Errorf("got %v, %v", remote, err)
	}
}
