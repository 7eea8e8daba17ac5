package replica

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/raft/history"
)

// Event is a step of the protocol that a person may want to see: a request for votes, a vote, a new
// leader, a replaced entry, a snapshot or, on the leader, a configuration change.
type Event struct {
	// Number counts the member's events since it was opened, from 1.
	Number uint64
	At     time.Time
	// Text is a sentence for people. Its wording may change.
	Text string
	// FirstReplaced and LastReplaced are the uncommitted entries that the member has discarded for
	// those of a leader. They are 0 for other events.
	FirstReplaced, LastReplaced Index
}

// Events returns the member's recent events whose Number is higher than after, oldest first. Their
// texts use name for each member.
func (m *Member) Events(after uint64, name func(MemberID) string) (events []Event) {
	for _, e := range m.driver.Journal.Events(after, name) {
		events = append(events, Event(e))
	}
	return events
}

// Tail returns the last entries of the log, committed or not, newest first. It stops after limit
// entries, or once their size reaches maxBytes. It omits the entries that a pending write replaces,
// so an entry is committed if the commit index of an earlier Status covers it. The caller must not
// modify the entries.
func (m *Member) Tail(limit, maxBytes int) (entries []*raftpb.Entry, err error) {
	applied := m.driver.Position().Index
	last, err := m.log.LastIndex()
	if err != nil {
		return nil, err
	}
	for i := last; i > 0 && len(entries) < limit && maxBytes > 0; i-- {
		one, err := m.log.Entries(i, i+1, 1)
		// The log can become shorter at either end meanwhile.
		if errors.Is(err, raft.ErrCompacted) || errors.Is(err, raft.ErrUnavailable) {
			break
		}
		if err != nil {
			return nil, fmt.Errorf("failed to read entry %d of the Raft log: %w", i, err)
		}
		entries = append(entries, one[0])
		maxBytes -= len(one[0].GetData())
	}
	// The history follows Raft's log, which is ahead of the stored one. It may have dropped the
	// epochs of applied entries, which are never replaced.
	epochs := m.driver.History().History().Epochs
	return slices.DeleteFunc(entries, func(e *raftpb.Entry) bool {
		index := Index(e.GetIndex())
		return index > applied && !slices.ContainsFunc(epochs, func(in history.Epoch) bool {
			return in.Term == Term(e.GetTerm()) && in.First <= index && index <= in.Last
		})
	}), nil
}
