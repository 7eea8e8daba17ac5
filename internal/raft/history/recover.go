package history

import (
	"fmt"
	"iter"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
)

// Log is the part of a Raft log from which its History is recovered.
type Log interface {
	Boot() uint64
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
	h.Committed, h.Boot = min(applied, h.Last().Index), log.Boot()
	hard := log.HardState()
	stored := group.Index(hard.GetCommit())
	// An entry of the current term is from that term's leader, so no torn write was about to
	// replace it. This keeps the commit index after a boot that ended before it saved a History.
	if e, found := h.find(group.Term(hard.GetTerm())); found && e.First <= stored {
		h.Committed = max(h.Committed, min(stored, e.Last))
	}
	return h.merge(saved, log.Boot()-1, stored), nil
}

// Record is the part of a raftlog.Record that shows the log's History.
type Record struct {
	Type     string
	At       Point
	Commit   group.Index
	LastTerm group.Term
}

// Extend adds to the History that was last saved what the records of the log show.
func Extend(saved History, records iter.Seq[Record]) History {
	var h History
	var stored group.Index
	for r := range records {
		at := r.At
		switch r.Type {
		case "entry":
			h.add(at)
		case "snapshot":
			if e, found := h.find(at.Term); !found || e.Last < at.Index {
				h.Epochs = nil
				h.add(at)
			}
		case "checkpoint":
			if stored = r.Commit; len(h.Epochs) == 0 && at.Index != 0 {
				h.add(Point{r.LastTerm, at.Index})
			}
		case "hardstate":
			stored = r.Commit
		}
	}
	// Overestimating the commit index is harmless here: it only makes a proof fail.
	if h = h.merge(&saved, saved.Boot, stored); h.Committed < saved.Committed {
		return saved
	}
	return h
}

// merge completes the epochs of a log. stored is the log's commit index, and boot the last boot
// that may have written it. It counts only if that boot has saved a History, because the commit
// index of an older release can cover the remains of a torn write.
func (h History) merge(saved *History, boot uint64, stored group.Index) History {
	if saved == nil || len(h.Epochs) == 0 || h.committed().contradicts(saved.committed()) {
		h.trim()
		return h
	}
	if saved.Boot == boot {
		h.Committed = max(h.Committed, min(stored, h.Last().Index))
	}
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
	return h.completedFrom(known)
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
