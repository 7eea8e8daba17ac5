package driver

import (
	"io"
	"log"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

const electionTicks = 10

// voter is a real Raft node with its journal. It is m1 of three voters, and starts in term 2 with a
// log that ends with entry 9 of that term.
type voter struct {
	node    *raft.RawNode
	storage *raft.MemoryStorage
	journal *Journal
	unsent  []*raftpb.Message // as if they waited for the log writer
}

func newVoter(t *testing.T) *voter {
	t.Helper()
	v := &voter{storage: raft.NewMemoryStorage()}
	_ = v.storage.ApplySnapshot(&raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
		Index: new(uint64(9)), Term: new(uint64(2)),
		ConfState: &raftpb.ConfState{Voters: []uint64{1, 2, 3}},
	}})
	_ = v.storage.SetHardState(&raftpb.HardState{Term: new(uint64(2)), Commit: new(uint64(9))})
	var err error
	v.node, err = raft.NewRawNode(&raft.Config{
		ID: 1, ElectionTick: electionTicks, HeartbeatTick: 1, Storage: v.storage, Applied: 9,
		MaxInflightMsgs: 1, CheckQuorum: true, PreVote: true,
		Logger: &raft.DefaultLogger{Logger: log.New(io.Discard, "", 0)},
	})
	if err != nil {
		t.Fatal(err)
	}
	v.journal = NewJournal(JournalConfig{
		Self: 1, Last: history.Point{Term: 2, Index: 9}, ElectionTicks: electionTicks,
		Now: time.Now,
		Status: func() core.Status {
			s := v.node.BasicStatus()
			return core.Status{Term: group.Term(s.GetTerm()), Leader: group.MemberID(s.Lead)}
		},
	})
	return v
}

func (v *voter) receive(m *raftpb.Message) {
	v.journal.Received(m)
	_ = v.node.Step(m)
	ready := v.node.Ready()
	_ = v.storage.Append(ready.Entries)
	v.journal.Appended(ready.Entries)
	v.unsent = append(v.unsent, ready.Messages...)
	v.node.Advance(ready)
}

func message(kind raftpb.MessageType, from, term, index, logTerm uint64) *raftpb.Message {
	return &raftpb.Message{
		Type: &kind, From: &from, To: new(uint64(1)), Term: &term, Index: &index, LogTerm: &logTerm,
	}
}

func vote(from, term, index, logTerm uint64) *raftpb.Message {
	return message(raftpb.MsgVote, from, term, index, logTerm)
}

func preVote(from, term, index, logTerm uint64) *raftpb.Message {
	return message(raftpb.MsgPreVote, from, term, index, logTerm)
}

func heartbeat(from, term uint64) *raftpb.Message {
	return message(raftpb.MsgHeartbeat, from, term, 0, 0)
}

func TestReasonsAgreeWithRaft(t *testing.T) {
	transfer := vote(2, 3, 9, 2)
	transfer.Context = []byte(transferContext)
	appended := message(raftpb.MsgApp, 3, 3, 9, 2)
	appended.Entries = []*raftpb.Entry{{Index: new(uint64(10)), Term: new(uint64(3))}}
	type messages = []*raftpb.Message
	for name, c := range map[string]struct {
		received messages
		want     []string // the events about m2
	}{
		"a shorter log": {messages{vote(2, 3, 8, 2)}, []string{"m1 refuses to vote for m2: its " +
			"own log is more recent, with entry 9 of term 2 against entry 8 of term 2"}},
		"a longer log of an earlier term": {messages{preVote(2, 3, 20, 1)}, []string{"m1 refuses " +
			"to vote for m2 (pre-vote): its own log is more recent, with entry 9 of term 2 " +
			"against entry 20 of term 1"}},
		"a pre-vote for a past term": {
			messages{preVote(2, 1, 9, 2)},
			[]string{"m1 refuses to vote for m2 (pre-vote): term 1 is over"},
		},
		"a vote for a past term": {
			messages{vote(2, 1, 9, 2)}, []string{"m1 ignores the request of m2: term 1 is over"},
		},
		"a term with a leader": {
			messages{heartbeat(3, 3), preVote(2, 3, 8, 2)},
			[]string{"m1 refuses to vote for m2 (pre-vote): m3 is already the leader of term 3"},
		},
		"the log grows before the refusal is sent": {
			messages{vote(3, 3, 9, 2), vote(2, 3, 9, 2), appended},
			[]string{"m1 refuses to vote for m2: it has already voted in term 3"},
		},
		"the next request arrives before the refusal is sent": {
			messages{vote(2, 3, 8, 2), vote(2, 4, 7, 2)},
			[]string{"m1 refuses to vote for m2", "m1 refuses to vote for m2: its own log is " +
				"more recent, with entry 9 of term 2 against entry 7 of term 2"},
		},
		"the leader's lease": {messages{heartbeat(3, 2), preVote(2, 3, 8, 2)}, []string{"m1 " +
			"ignores the request of m2 (pre-vote): it has heard from the leader, m3, within the " +
			"election timeout"}},
		"a transfer overrides the lease": {
			messages{heartbeat(3, 2), transfer}, []string{"m1 votes for m2 in term 3"},
		},
	} {
		v := newVoter(t)
		for _, m := range c.received {
			v.receive(m)
		}
		v.journal.Sent(v.unsent)
		got := slices.DeleteFunc(texts(v.journal), func(text string) bool {
			return !strings.Contains(text, "m2")
		})
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestLeaseExpiresInTheSameTickAsInRaft(t *testing.T) {
	for ticks := range 2 * electionTicks {
		v := newVoter(t)
		v.receive(heartbeat(3, 2))
		for range ticks {
			v.journal.Tick()
			v.node.Tick()
			v.receive(heartbeat(2, 1)) // of a deposed leader, which renews nothing
		}
		v.receive(preVote(2, 3, 9, 2))
		hasResponded := slices.ContainsFunc(v.unsent, func(m *raftpb.Message) bool {
			return m.GetType() == raftpb.MsgPreVoteResp
		})
		if events := texts(v.journal); hasResponded != (len(events) == 0) {
			t.Errorf("after %d ticks: a response: %v; events %q", ticks, hasResponded, events)
		}
	}
}
