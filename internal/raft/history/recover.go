package history

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
)

// Log is the part of a Raft log from which its History is recovered.
type Log interface {
	HardState() *raftpb.HardState
	Term(index uint64) (uint64, error)
	FirstIndex() (uint64, error)
	LastIndex() (uint64, error)
}

// Recover returns the History of a log at startup. applied is the state machine's index, and saved
// is the History that was last saved, or nil.
//
// A History is saved in the background, so it can be older or newer than the log, and an older
// release may have used the log since. The log is therefore authoritative for the entries that it
// has. saved supplies the IDs, and the committed epochs that were truncated.
func Recover(log Log, applied group.Index, saved *History) (History, error) {
	h, err := scan(log)
	if err != nil {
		return h, fmt.Errorf("failed to read the terms of the Raft log: %w", err)
	}
	h.Committed = min(applied, h.Last().Index)
	if saved == nil || len(h.Epochs) == 0 || h.lacksCommitted(*saved) {
		h.trim()
		return h, nil
	}
	// The stored commit index is used only with a saved History, because that of an older release
	// can cover the remains of a torn write.
	h.Committed = max(h.Committed, min(group.Index(log.HardState().GetCommit()), h.Last().Index))
	known := saved.committed()
	for i := range h.Epochs {
		e := &h.Epochs[i]
		if s, found := saved.find(e.Term); found {
			e.ID = s.ID
		}
		if s, found := known.find(e.Term); found {
			h.Committed = max(h.Committed, min(s.Last, e.Last))
		}
	}
	known.Epochs = slices.DeleteFunc(known.Epochs, func(e Epoch) bool {
		return e.Term > h.Epochs[0].Term
	})
	return h.completedFrom(known), nil
}

// scan returns the epochs that a log shows, beginning with the entry before its first one.
func scan(log Log) (h History, err error) {
	first, err := log.FirstIndex()
	if err != nil {
		return h, err
	}
	last, err := log.LastIndex()
	if err != nil {
		return h, err
	}
	for at := max(first-1, 1); at <= last; {
		term, err := log.Term(at)
		if err != nil {
			return h, err
		}
		end := at
		for limit := last; end < limit; { // terms never decrease, so bisect
			middle := limit - (limit-end)/2
			t, err := log.Term(middle)
			if err != nil {
				return h, err
			}
			if t == term {
				end = middle
			} else {
				limit = middle - 1
			}
		}
		if term != 0 {
			h.Epochs = append(h.Epochs, Epoch{
				Term: group.Term(term), First: group.Index(at), Last: group.Index(end),
			})
		}
		at = end + 1
	}
	return h, nil
}
