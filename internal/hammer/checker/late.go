package checker

import (
	"cmp"
	"slices"
	"time"
)

// maxLateness is how long after a member's timeout error the write may still be ordered after
// others: seven default election timeouts, plus a margin for a slow leader's clock.
const maxLateness = 10 * time.Second

// lateWrites checks that no write that timed out was applied after one that was sent much later.
func (h *History) lateWrites(t *table) *Violation {
	var timedOut []*Operation
	for o := range h.all() {
		if _, applied := t.effects[o]; applied && o.Return != 0 {
			timedOut = append(timedOut, o)
		}
	}
	if len(timedOut) == 0 {
		return nil
	}
	slices.SortStableFunc(timedOut, func(a, b *Operation) int {
		return cmp.Compare(a.Return, b.Return)
	})
	// latest[i] is the write with the highest revision among the first i+1.
	latest := slices.Clone(timedOut)
	for i := 1; i < len(latest); i++ {
		if t.effects[latest[i]].Revision < t.effects[latest[i-1]].Revision {
			latest[i] = latest[i-1]
		}
	}
	for o := range h.all() {
		n, _ := slices.BinarySearchFunc(timedOut, o.Call-maxLateness,
			func(w *Operation, at time.Duration) int { return cmp.Compare(w.Return, at) })
		if !o.wrote() || n == 0 {
			continue
		}
		if late := latest[n-1]; t.effects[late].Revision > o.Revision {
			return h.violation("late writes", []Operation{*late, *o, t.effects[late].operation()},
				"a write that had timed out was applied after one that was sent %v later",
				(o.Call - late.Return).Round(time.Millisecond))
		}
	}
	return nil
}
