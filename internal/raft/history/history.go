package history

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/kvorum/kvorum/replica/group"
)

// Point identifies an entry within one history.
type Point struct {
	Term  group.Term
	Index group.Index
}

// Before reports whether a log that ends at p is less up to date than one that ends at q.
func (p Point) Before(q Point) bool {
	return cmp.Or(cmp.Compare(p.Term, q.Term), cmp.Compare(p.Index, q.Index)) < 0
}

// Epoch is a range of entries that one leader appended. The term may have begun before First, or
// ended after Last, if the log no longer shows those entries.
type Epoch struct {
	Term        group.Term
	First, Last group.Index
	// ID is the random value that the leader drew, or 0 if it is unknown.
	ID uint64
}

// History describes a Raft log, including the entries that were truncated from its start. The zero
// value is the history of a member that has no data.
type History struct {
	// Epochs are ascending in both terms and indexes, and may have gaps. The last one ends where
	// the log ends.
	Epochs []Epoch
	// Committed is the highest index known to be committed.
	Committed group.Index
	// Boot is the boot number of the log when the History was taken.
	Boot uint64
}

const (
	// MaxEpochs limits the length of a History. The oldest keptOldest epochs are never dropped,
	// because they identify the installation.
	MaxEpochs  = 128
	keptOldest = 4
)

// Last returns the last entry of the log.
func (h History) Last() Point {
	e := h.lastEpoch()
	return Point{e.Term, e.Last}
}

// LastCommitted returns the last entry that is known to be committed.
func (h History) LastCommitted() Point { return h.committed().Last() }

// HasEntries reports whether the log has grown beyond the initial state of its group.
func (h History) HasEntries() bool {
	return len(h.Epochs) > 0 && (h.Last().Index > h.Epochs[0].First || h.Epochs[0].ID != 0)
}

// ID returns the ID of the last committed epoch that has one, or 0.
func (h History) ID() uint64 {
	for _, e := range slices.Backward(h.committed().Epochs) {
		if e.ID != 0 {
			return e.ID
		}
	}
	return 0
}

// Installation returns the ID of the first committed epoch that has one, or 0.
func (h History) Installation() uint64 {
	for _, e := range h.committed().Epochs {
		if e.ID != 0 {
			return e.ID
		}
	}
	return 0
}

// Conflicts reports whether the two logs cannot both belong to one run of Raft. Replicating in
// either direction would then overwrite committed entries, or mix the entries of both.
func (h History) Conflicts(other History) bool {
	for _, e := range h.Epochs {
		if o, found := other.find(e.Term); found && e.ID != 0 && o.ID != 0 && e.ID != o.ID {
			return true // two leaders in one term
		}
	}
	return h.committed().contradicts(other.committed())
}

// contradicts reports whether h and other differ at some index. Terms never decrease within a log,
// so that can be evident even if their known ranges do not overlap.
//
// An uncommitted entry may contradict a committed one, even of an earlier term (figure 8 of the
// Raft paper). Only the log of the current leader never does.
func (h History) contradicts(other History) bool {
	for _, o := range other.Epochs {
		for _, e := range h.Epochs {
			if e.Term > o.Term && e.First <= o.Last || e.Term < o.Term && e.Last >= o.First {
				return true
			}
		}
	}
	return false
}

// Contains reports whether h provably has every entry that other has committed. It is false if that
// is unknown.
func (h History) Contains(other History) bool {
	return !h.Conflicts(other) && h.committed().Shared(other) >= other.Committed
}

// Shared returns the index up to which both logs provably have the same entries. It is 0 for
// separate installations.
func (h History) Shared(other History) group.Index {
	for _, e := range slices.Backward(h.Epochs) {
		if o, found := other.find(e.Term); found && e.ID != 0 && e.ID == o.ID {
			return min(e.Last, o.Last)
		}
	}
	return 0
}

// String summarizes the committed part of h for an operator.
func (h History) String() string {
	at := h.LastCommitted()
	if id := h.ID(); id != 0 {
		return fmt.Sprintf("history %016x, term %d, index %d", id, at.Term, at.Index)
	}
	return fmt.Sprintf("unidentified history, term %d, index %d", at.Term, at.Index)
}

func (h History) lastEpoch() Epoch {
	if len(h.Epochs) == 0 {
		return Epoch{}
	}
	return h.Epochs[len(h.Epochs)-1]
}

func (h History) find(term group.Term) (Epoch, bool) {
	i, found := slices.BinarySearchFunc(h.Epochs, term, func(e Epoch, term group.Term) int {
		return cmp.Compare(e.Term, term)
	})
	if !found {
		return Epoch{}, false
	}
	return h.Epochs[i], true
}

func (h History) committed() History { return h.through(h.Committed) }

// through returns a copy of h without the entries above index.
func (h History) through(index group.Index) History {
	out := History{Committed: min(h.Committed, index), Boot: h.Boot}
	for _, e := range h.Epochs {
		if e.First <= index {
			e.Last = min(e.Last, index)
			out.Epochs = append(out.Epochs, e)
		}
	}
	return out
}

// add records an entry, which replaces those at and above its index. It reports whether the entry
// begins an epoch.
func (h *History) add(entry Point) (begins bool) {
	if entry.Index <= h.Last().Index {
		*h = h.through(entry.Index - 1)
	}
	if n := len(h.Epochs); n > 0 && h.Epochs[n-1].Term == entry.Term {
		h.Epochs[n-1].Last = entry.Index
		return false
	}
	h.Epochs = append(h.Epochs, Epoch{Term: entry.Term, First: entry.Index, Last: entry.Index})
	return true
}

// completedFrom returns h with the epochs and IDs that only other knows. The caller guarantees that
// other describes the same entries up to the start of h's last epoch, and has no other leader for
// that term. If the result would contradict itself, nothing is added.
func (h History) completedFrom(other History) History {
	last := h.lastEpoch()
	out := History{Epochs: slices.Clone(h.Epochs), Committed: h.Committed, Boot: h.Boot}
	for _, o := range other.Epochs {
		i := slices.IndexFunc(out.Epochs, func(e Epoch) bool { return e.Term >= o.Term })
		switch {
		case i < 0:
		case out.Epochs[i].Term != o.Term:
			out.Epochs = slices.Insert(out.Epochs, i, o)
		default:
			e := &out.Epochs[i]
			e.First, e.ID = min(e.First, o.First), cmp.Or(e.ID, o.ID)
			if e.Term != last.Term {
				e.Last = max(e.Last, o.Last)
			}
		}
	}
	if !out.isOrdered() {
		out.Epochs = slices.Clone(h.Epochs)
	}
	out.trim()
	return out
}

func (h History) isOrdered() bool {
	var before Epoch
	for _, e := range h.Epochs {
		if e.Term <= before.Term || e.First <= before.Last || e.Last < e.First {
			return false
		}
		before = e
	}
	return h.Committed <= before.Last
}

// trim drops epochs until at most MaxEpochs are left. It keeps the one with the commit index.
func (h *History) trim() {
	for len(h.Epochs) > MaxEpochs {
		i := keptOldest
		if e := h.Epochs[i]; e.First <= h.Committed && h.Committed <= e.Last {
			i++
		}
		h.Epochs = slices.Delete(h.Epochs, i, i+1)
	}
}
