package history

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/anishathalye/porcupine"
)

// TestSearchIsBounded uses a history whose contradiction the search cannot find within its budget.
func TestSearchIsBounded(t *testing.T) {
	var h History
	for i := range 40 {
		h = append(h, Operation{Kind: Delete, Key: "k", Outcome: Unknown, Call: 1},
			Operation{Kind: Put, Key: "k", Value: fmt.Sprint(i), Outcome: Unknown, Call: 1},
			Operation{
				Kind: Get, Key: "k", Outcome: Done, Call: 1, Return: 9, Revision: 99,
				KVs: []KV{{"k", fmt.Sprint(i), int64(i + 2)}},
			})
	}
	h = append(h, Operation{
		Kind: Get, Key: "k", Outcome: Done, Call: 10, Return: 11, Revision: 99,
		KVs: []KV{{"k", "never written", 98}},
	})
	if err := Linearizable(h); !errors.Is(err, ErrUndecided) {
		t.Fatalf("got %v, want ErrUndecided", err)
	}
}

// TestEvidenceShowsTheMistake checks that an undecided prefix is not used as evidence. A prefix of
// an invalid history may be valid and still exhaust the search, because none of its writes has
// returned.
func TestEvidenceShowsTheMistake(t *testing.T) {
	const writes = 26
	value := func(n int) string { return fmt.Sprint("v", n) }
	read := func(call int, revision int64, n int) Operation {
		return Operation{
			Kind: Get, Key: "k", Outcome: Done, Call: int64(call), Return: int64(call + 1),
			Revision: revision,
			KVs:      []KV{{"k", value(n), int64(n + 2)}},
		}
	}
	h := History{{
		Kind: Put, Key: "k", Value: value(0), Outcome: Done, Call: 1, Return: 2, Revision: 2,
	}}
	for n := 1; n <= writes; n++ { // each write replaces the previous one
		h = append(h, Operation{
			Kind: CompareAndPut, Key: "k", Value: value(n), ExpectValue: value(n - 1),
			ExpectRevision: int64(n + 1), Succeeded: true, Outcome: Done, Call: 3, Return: 1000,
			Revision: int64(n + 2),
		}, read(4*n, 4, 2), read(4*n+2, 4, 2))
	}
	wrong := read(2000, writes+2, 0)
	v := (*Violation)(nil)
	if err := Linearizable(append(h, wrong)); !errors.As(err, &v) {
		t.Fatalf("got %v, want a violation", err)
	}
	if !slices.ContainsFunc(v.Operations, func(o Operation) bool { return o.Call == wrong.Call }) {
		t.Errorf("the evidence lacks the invalid read: %v", v)
	}
}

// TestDeletesWithUnknownOutcome checks a history with many unanswered deletes of a key that exists
// at the end.
func TestDeletesWithUnknownOutcome(t *testing.T) {
	h := History{{Kind: Put, Key: "k", Value: "v", Outcome: Unknown, Call: 5}}
	for i := range 30 {
		h = append(h, Operation{Kind: Delete, Key: "k", Outcome: Unknown, Call: int64(i)})
	}
	for i := range int64(3) {
		h = append(h, Operation{
			Kind: Get, Key: "k", Outcome: Done, Call: 100 + 10*i, Return: 105 + 10*i,
			Revision: 7 + i, KVs: []KV{{"k", "v", 7}},
		})
	}
	if err := Linearizable(h); err != nil {
		t.Error(err)
	}
}

// TestIdleDeletesExplainNothing checks that omitting idle deletes does not change the result, for
// both valid and invalid histories.
func TestIdleDeletesExplainNothing(t *testing.T) {
	left, verdicts := 0, map[bool]int{}
	for seed := range uint64(3000) {
		rng := rand.New(rand.NewPCG(seed, 2))
		h := randomHistory(rng, 12)
		for i := range h {
			if h[i].Kind == Delete && rng.IntN(2) == 0 {
				h[i].Outcome, h[i].Revision, h[i].KVs = Unknown, 0, nil
			}
		}
		if one, other := &h[rng.IntN(len(h))], &h[rng.IntN(len(h))]; one.Kind == Get &&
			other.Kind == Get && rng.IntN(2) == 0 {
			one.KVs, other.KVs = other.KVs, one.KVs
		}
		for key, all := range operationsByKey(h) {
			steps := 0
			want := porcupine.CheckOperations(keyModel(key, &steps), porcupineOperations(all))
			if steps > maxSteps {
				continue
			}
			less := withoutIdleDeletes(key, all)
			got := porcupine.CheckOperations(keyModel(key, new(int)), porcupineOperations(less))
			if got != want {
				t.Fatalf("seed %d, key %s: %v with %d operations, %v with all %d", seed, key, got,
					len(less), want, len(all))
			}
			left += len(all) - len(less)
			verdicts[want]++
		}
	}
	if left == 0 || verdicts[true] == 0 || verdicts[false] == 0 {
		t.Errorf("%d deletes left out, verdicts %v", left, verdicts)
	}
}

// randomHistory returns a valid history of overlapping operations on one key.
func randomHistory(rng *rand.Rand, n int) (h History) {
	var current []KV
	revision := int64(1)
	for i := range n {
		at := int64(10 * i)
		o := Operation{
			Client: i, Kind: []Kind{Put, Get, Delete}[rng.IntN(3)], Key: "k", Outcome: Done,
			Call: at - rng.Int64N(25), Return: at + rng.Int64N(25), KVs: current,
		}
		switch {
		case o.Kind == Put:
			revision++
			o.Value, o.KVs = fmt.Sprint("v", i), nil
			current = []KV{{"k", o.Value, revision}}
		case o.Kind == Delete && current != nil:
			revision++
			current = nil
		}
		o.Revision = revision
		h = append(h, o)
	}
	return h
}
