package history

import (
	"cmp"
	"slices"
)

// Revisions checks that the revision is a logical clock. No two writes share a revision. Unless it
// is a stale read, no operation has a lower revision than one that returned before it was called,
// and a write has a higher one.
func Revisions(h History) error {
	if _, err := h.validate(); err != nil {
		return err
	}
	var done []*Operation
	writer := map[int64]*Operation{}
	for i := range h {
		o := &h[i]
		if o.Outcome != Done {
			continue
		}
		done = append(done, o)
		if !o.wrote() {
			continue
		}
		if other := writer[o.Revision]; other != nil {
			return violation("revisions", []*Operation{other, o}, "two writes have revision %d",
				o.Revision)
		}
		writer[o.Revision] = o
	}
	return risesInRealTime(done)
}

// risesInRealTime sweeps over the calls in time order, and compares each with the highest revision
// that was returned before it.
func risesInRealTime(done []*Operation) error {
	byReturn := slices.Clone(done)
	slices.SortStableFunc(byReturn, func(a, b *Operation) int {
		return cmp.Compare(a.Return, b.Return)
	})
	byCall := slices.Clone(done)
	slices.SortStableFunc(byCall, func(a, b *Operation) int { return cmp.Compare(a.Call, b.Call) })
	var highest *Operation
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
			return violation("revisions", []*Operation{highest, o},
				"the revision decreased from %d to %d", highest.Revision, o.Revision)
		}
		if o.wrote() && o.Revision == highest.Revision {
			return violation("revisions", []*Operation{highest, o},
				"a write has revision %d, which had already been observed before the write was "+
					"called", o.Revision)
		}
	}
	return nil
}
