package serializable

import (
	"cmp"
	"slices"

	"github.com/kvorum/kvorum/internal/hammer/history"
)

// Revisions checks that the revision is a logical clock. No two writes share a revision. Unless it
// is a stale read, no operation has a lower revision than one that returned before it was called,
// and a write has a higher one.
func Revisions(h history.History) error {
	if _, err := h.Validate(); err != nil {
		return err
	}
	var done []*history.Operation
	writer := map[int64]*history.Operation{}
	for i := range h {
		o := &h[i]
		if o.Outcome != history.Done {
			continue
		}
		done = append(done, o)
		if !o.Wrote() {
			continue
		}
		if other := writer[o.Revision]; other != nil {
			return history.NewViolation("revisions", []*history.Operation{other, o},
				"two writes have revision %d",
				o.Revision)
		}
		writer[o.Revision] = o
	}
	return risesInRealTime(done)
}

// risesInRealTime sweeps over the calls in time order, and compares each with the highest revision
// that was returned before it.
func risesInRealTime(done []*history.Operation) error {
	byReturn := slices.Clone(done)
	slices.SortStableFunc(byReturn, func(a, b *history.Operation) int {
		return cmp.Compare(a.Return, b.Return)
	})
	byCall := slices.Clone(done)
	slices.SortStableFunc(byCall, func(a, b *history.Operation) int {
		return cmp.Compare(a.Call, b.Call)
	})
	var highest *history.Operation
	for _, o := range byCall {
		for len(byReturn) > 0 && byReturn[0].Return < o.Call {
			if highest == nil || byReturn[0].Revision > highest.Revision {
				highest = byReturn[0]
			}
			byReturn = byReturn[1:]
		}
		if highest == nil || o.Serializable {
			continue
		}
		if o.Revision < highest.Revision {
			return history.NewViolation("revisions", []*history.Operation{highest, o},
				"the revision decreased from %d to %d", highest.Revision, o.Revision)
		}
		if o.Wrote() && o.Revision == highest.Revision {
			return history.NewViolation("revisions", []*history.Operation{highest, o},
				"a write has revision %d, which had already been observed before the write was "+
					"called", o.Revision)
		}
	}
	return nil
}

// All runs every check that needs only the history: Revisions, Snapshots and Linearizable.
func All(h history.History) error {
	for _, f := range []func(history.History) error{Revisions, Snapshots, history.Linearizable} {
		if err := f(h); err != nil {
			return err
		}
	}
	return nil
}
