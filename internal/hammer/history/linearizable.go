package history

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/anishathalye/porcupine"
)

// maxSteps limits the search on one key. It counts steps instead of time, so that the result does
// not depend on the machine's speed. A valid history needs about one step per operation; only an
// invalid one is searched exhaustively.
const maxSteps = 2_000_000

// Linearizable checks the operations on each key, excluding stale reads. It returns nil, a
// *Violation, a wrapped ErrUndecided, or an error for a malformed history.
func Linearizable(h History) error {
	if _, err := h.Validate(); err != nil {
		return err
	}
	byKey := operationsByKey(h)
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		ops := byKey[key]
		switch search(key, ops) {
		case undecided:
			return fmt.Errorf("linearizable: key %q, %d operations: %w", key, len(ops),
				ErrUndecided)
		case invalid:
			return NewViolation("linearizable", shortestBadPrefix(key, ops),
				"the operations on key %q are not linearizable: no ordering explains their results",
				key)
		}
	}
	return nil
}

// searchResult is the result of a search for a linearization.
type searchResult int

const (
	valid searchResult = iota
	invalid
	undecided // the search exceeded maxSteps
)

// search looks for a linearization of the operations on one key.
func search(key string, ops []*Operation) searchResult {
	ops = withoutIdleDeletes(key, ops)
	steps := 0
	switch {
	case porcupine.CheckOperations(keyModel(key, &steps), porcupineOperations(ops)):
		return valid
	case steps > maxSteps:
		return undecided
	}
	return invalid
}

// withoutIdleDeletes drops the deletes with an unknown outcome after which no operation found the
// key absent. They explain nothing, so they can be assumed not to have happened, and trying each of
// them at every position would take too long.
func withoutIdleDeletes(key string, ops []*Operation) []*Operation {
	lastGone := int64(math.MinInt64)
	for _, o := range ops {
		if o.requiresAbsent(key) {
			lastGone = max(lastGone, o.end())
		}
	}
	return slices.DeleteFunc(slices.Clone(ops), func(o *Operation) bool {
		return o.Kind == Delete && o.Outcome == Unknown && o.Call > lastGone
	})
}

// requiresAbsent reports whether o is valid only if the key does not exist.
func (o *Operation) requiresAbsent(key string) bool {
	switch {
	case o.Kind == CompareAndPut && (o.Succeeded || o.Outcome == Unknown):
		return o.ExpectRevision == 0
	case o.Kind == Put, o.Outcome == Unknown:
		return false
	}
	_, ok := o.Find(key)
	return !ok
}

// shortestBadPrefix drops the operations that were called after the history first became
// non-linearizable. A prefix whose search is undecided does not count as non-linearizable.
func shortestBadPrefix(key string, ops []*Operation) []*Operation {
	ends := make([]int64, 0, len(ops))
	for _, o := range ops {
		if o.Outcome == Done {
			ends = append(ends, o.Return)
		}
	}
	slices.Sort(ends)
	cutAt := func(t int64) []*Operation {
		var out []*Operation
		for _, o := range ops {
			switch {
			case o.Call > t:
			case o.end() <= t:
				out = append(out, o)
			case o.Writes(): // not yet returned at t
				open := *o
				open.Outcome, open.KVs = Unknown, nil
				out = append(out, &open)
			}
		}
		return out
	}
	n, _ := slices.BinarySearchFunc(ends, true, func(t int64, _ bool) int {
		if search(key, cutAt(t)) == invalid {
			return 0
		}
		return -1
	})
	if n == len(ends) {
		return ops
	}
	return cutAt(ends[n])
}

// operationsByKey groups the operations by key. It omits those that the search can ignore: refused
// operations, reads without a response, stale reads, and writes without a response whose value was
// never observed, which can be assumed not to have happened.
func operationsByKey(h History) map[string][]*Operation {
	observed := map[string]bool{}
	keys := map[string]bool{}
	for i := range h {
		if h[i].Kind != Range {
			keys[h[i].Key] = true
		}
		observed[h[i].ExpectValue] = true
		for _, kv := range h[i].KVs {
			observed[kv.Value] = true
			keys[kv.Key] = true
		}
	}
	byKey := map[string][]*Operation{}
	for i := range h {
		o := &h[i]
		switch {
		case o.Outcome == Refused || o.Serializable:
		case o.Outcome == Unknown && (!o.Writes() || o.Kind != Delete && !observed[o.Value]):
		case o.Kind == Range:
			for key := range keys {
				if o.Covers(key) {
					byKey[key] = append(byKey[key], o)
				}
			}
		default:
			byKey[o.Key] = append(byKey[o.Key], o)
		}
	}
	return byKey
}

func porcupineOperations(ops []*Operation) []porcupine.Operation {
	out := make([]porcupine.Operation, len(ops))
	for i, o := range ops {
		out[i] = porcupine.Operation{
			ClientId: o.Client, Input: o, Call: o.Call, Output: o, Return: o.end(),
		}
	}
	slices.SortStableFunc(out, func(a, b porcupine.Operation) int {
		return cmp.Compare(a.Call, b.Call)
	})
	return out
}

// keyState is the state of one key in the model.
type keyState struct {
	present bool
	value   string
	// revision is the revision of the last write or delete. If known is false, it is an exclusive
	// lower bound.
	revision int64
	known    bool
}

// keyModel returns the sequential model of one key. It counts its steps in *steps, and rejects
// every step after maxSteps.
func keyModel(key string, steps *int) porcupine.Model {
	return porcupine.Model{
		Init: func() any { return keyState{known: true} },
		Step: func(state, input, _ any) (bool, any) {
			if *steps++; *steps > maxSteps {
				return false, state
			}
			ok, next := state.(keyState).step(key, input.(*Operation))
			return ok, next
		},
		DescribeOperation: func(input, _ any) string { return input.(*Operation).String() },
	}
}

// step is the sequential specification: it reports whether o is valid in state s, and returns the
// next state.
func (s keyState) step(key string, o *Operation) (bool, keyState) {
	if o.Outcome == Unknown {
		return true, s.applyUnknown(o)
	}
	switch o.Kind {
	case Put:
		return o.Revision > s.revision, keyState{true, o.Value, o.Revision, true}
	case Get, Range:
		return s.read(key, o)
	case Delete:
		if len(o.KVs) == 0 {
			return s.read(key, o)
		}
		ok, s := s.read(key, o)
		return ok && o.Revision > s.revision, keyState{false, "", o.Revision, true}
	case CompareAndPut:
		if !o.Succeeded {
			ok, s := s.read(key, o)
			return ok && !s.holds(o), s
		}
		return s.holds(o) && o.Revision > s.revision, keyState{true, o.Value, o.Revision, true}
	}
	return false, s
}

// applyUnknown applies a write with an unknown outcome. Its return time is infinite, so a write
// that never happened is equivalent to one that is ordered last.
func (s keyState) applyUnknown(o *Operation) keyState {
	switch {
	case o.Kind == Delete && !s.present, o.Kind == CompareAndPut && !s.holds(o):
		return s
	case o.Kind == Delete:
		return keyState{false, "", s.revision, false}
	}
	return keyState{true, o.Value, s.revision, false}
}

// read compares the state with what o observed, and takes the key's revision from the result.
func (s keyState) read(key string, o *Operation) (bool, keyState) {
	kv, found := o.Find(key)
	if !found {
		return !s.present && o.Revision >= s.revision, s
	}
	ok := s.present && s.value == kv.Value && s.revisionIs(kv.ModRevision) &&
		o.Revision >= kv.ModRevision
	return ok, keyState{true, kv.Value, kv.ModRevision, true}
}

func (s keyState) revisionIs(revision int64) bool {
	if s.known {
		return revision == s.revision
	}
	return revision > s.revision
}

// holds reports whether the condition of a CompareAndPut is true.
func (s keyState) holds(o *Operation) bool {
	if o.ExpectRevision == 0 {
		return !s.present
	}
	return s.present && s.value == o.ExpectValue && s.revisionIs(o.ExpectRevision)
}
