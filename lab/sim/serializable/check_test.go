package history

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/anishathalye/porcupine"
	"github.com/cockroachdb/datadriven"
)

// TestHistories runs the histories in testdata. Each line starts with an operation:
//
//	put KEY VALUE | get KEY | delete KEY | cas KEY VALUE if=REV[:VALUE] | range KEY END
//
// It continues with the times, which are CALL-RETURN, CALL-? for an unknown outcome or CALL-! for a
// refused operation, and the result:
//
//	rev=REVISION [KEY=VALUE@REV ...] [stale] [written]
//
// The last line may be "final rev=REVISION KEY=VALUE@REV ...", which Acknowledged checks.
func TestHistories(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, td *datadriven.TestData) string {
			var h History
			for line := range strings.Lines(td.Input) {
				o := parse(t, strings.Fields(line))
				if o.Kind == "final" {
					return verdict(Acknowledged(h, o.KVs, o.Revision))
				}
				h = append(h, o)
			}
			checks := map[string]func(History) error{
				"linearizable": Linearizable, "revisions": Revisions, "snapshots": Snapshots,
				"all": All,
			}
			return verdict(checks[td.Cmd](h))
		})
	})
}

func verdict(err error) string {
	if err == nil {
		return "ok\n"
	}
	return err.Error() + "\n"
}

func parse(t *testing.T, f []string) Operation {
	t.Helper()
	o := Operation{Kind: Kind(f[0]), Outcome: Done}
	var rest []string
	switch f[0] {
	case "put":
		o.Key, o.Value, rest = f[1], f[2], f[3:]
	case "cas":
		o.Kind, o.Key, o.Value, rest = CompareAndPut, f[1], f[2], f[3:]
	case "range":
		o.Key, o.End, rest = f[1], f[2], f[3:]
	case "final":
		rest = f[1:]
	default:
		o.Key, rest = f[1], f[2:]
	}
	for _, a := range rest {
		switch {
		case a == "stale":
			o.Serializable = true
		case a == "written":
			o.Succeeded = true
		case strings.HasPrefix(a, "rev="):
			fmt.Sscanf(a, "rev=%d", &o.Revision)
		case strings.HasPrefix(a, "if="):
			fmt.Sscanf(strings.ReplaceAll(a, ":", " "), "if=%d %s", &o.ExpectRevision,
				&o.ExpectValue)
		case strings.Contains(a, "@"):
			var kv KV
			fmt.Sscanf(strings.NewReplacer("=", " ", "@", " ").Replace(a), "%s %s %d", &kv.Key,
				&kv.Value, &kv.ModRevision)
			o.KVs = append(o.KVs, kv)
		case strings.HasSuffix(a, "-?"):
			o.Outcome = Unknown
			fmt.Sscanf(a, "%d-", &o.Call)
		case strings.HasSuffix(a, "-!"):
			o.Outcome = Refused
			fmt.Sscanf(a, "%d-", &o.Call)
		default:
			if _, err := fmt.Sscanf(a, "%d-%d", &o.Call, &o.Return); err != nil {
				t.Fatalf("cannot read %q in %q", a, f)
			}
		}
	}
	return o
}

// naiveStore is a reference store that generates valid histories.
type naiveStore struct {
	revision int64
	now      map[string]KV
	past     []map[string]KV // by revision
}

func newNaiveStore() *naiveStore {
	return &naiveStore{revision: 1, now: map[string]KV{}, past: make([]map[string]KV, 2)}
}

func (s *naiveStore) at(revision int64, o *Operation) []KV {
	var out []KV
	for _, k := range []string{"a", "b", "c"} {
		if kv, ok := s.past[revision][k]; ok && o.covers(k) {
			out = append(out, kv)
		}
	}
	return out
}

func (s *naiveStore) do(o *Operation, rng *rand.Rand) {
	write := func() {
		s.revision++
		s.now[o.Key] = KV{o.Key, o.Value, s.revision}
	}
	revision := s.revision
	if o.Serializable {
		revision = 1 + rng.Int64N(s.revision)
	}
	seen := s.at(revision, o)
	switch {
	case o.Kind == Put:
		write()
	case o.Kind == Delete && len(seen) > 0:
		s.revision++
		delete(s.now, o.Key)
		o.KVs = seen
	case o.Kind == CompareAndPut && (len(seen) == 0) == (o.ExpectRevision == 0) &&
		(len(seen) == 0 || seen[0].ModRevision == o.ExpectRevision):
		o.Succeeded = true
		write()
	default:
		o.KVs = seen
	}
	o.Revision = s.revision
	if o.Serializable {
		o.Revision = revision
	}
	for int64(len(s.past)) <= s.revision {
		s.past = append(s.past, cloneMap(s.now))
	}
}

func cloneMap(m map[string]KV) map[string]KV {
	out := map[string]KV{}
	for k, v := range m {
		out[k] = v
	}
	return out
}

// randomHistory returns a valid history. Each operation takes effect at one point between its call
// and its return. Some get no response, and some of those have no effect.
func randomHistory(rng *rand.Rand, n int) (History, *naiveStore) {
	s := newNaiveStore()
	var h History
	for i := range n {
		moment := int64(i*10 + 1000)
		o := Operation{
			Client: rng.IntN(5), Key: string("abc"[rng.IntN(3)]), Call: moment - rng.Int64N(60),
			Return: moment + rng.Int64N(60), Outcome: Done,
		}
		o.Kind = []Kind{Put, Put, Get, Get, Delete, CompareAndPut, Range}[rng.IntN(7)]
		o.Serializable = (o.Kind == Get || o.Kind == Range) && rng.IntN(3) == 0
		switch o.Kind {
		case Range:
			o.Key, o.End = "a", "d"
		case Put, CompareAndPut:
			o.Value = fmt.Sprint("v", i)
		}
		if kv, ok := s.now[o.Key]; ok && o.Kind == CompareAndPut && rng.IntN(3) > 0 {
			o.ExpectRevision, o.ExpectValue = kv.ModRevision, kv.Value
		}
		lost := rng.IntN(10) == 0
		if !lost || rng.IntN(2) == 0 {
			s.do(&o, rng)
		}
		if lost {
			o.Outcome, o.Return, o.Revision, o.Succeeded, o.KVs = Unknown, 0, 0, false, nil
		}
		h = append(h, o)
	}
	return h, s
}

// TestValidHistoriesPass checks that no checker rejects a history of the reference store.
func TestValidHistoriesPass(t *testing.T) {
	for seed := range uint64(300) {
		h, s := randomHistory(rand.New(rand.NewPCG(seed, 1)), 120)
		if err := All(h); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		final := s.at(s.revision, &Operation{Kind: Range, End: "z"})
		if err := Acknowledged(h, final, s.revision); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

// TestAlteredHistoriesAreRejected alters one response in a valid history to make it invalid.
func TestAlteredHistoriesAreRejected(t *testing.T) {
	damages := map[string]func(*rand.Rand, History) bool{
		"a value from the future": func(rng *rand.Rand, h History) bool {
			i, j := rng.IntN(len(h)/3), 2*len(h)/3+rng.IntN(len(h)/3)
			if h[i].Outcome != Done || h[i].Kind != Get || len(h[i].KVs) == 0 || !h[j].wrote() ||
				h[j].Kind == Delete || h[j].Key != h[i].Key {
				return false
			}
			h[i].KVs = []KV{{h[j].Key, h[j].Value, h[j].Revision}}
			return true
		},
		"a lost write": func(rng *rand.Rand, h History) bool {
			i := rng.IntN(len(h))
			if h[i].Outcome != Done || h[i].Kind != Range || len(h[i].KVs) == 0 {
				return false
			}
			lost := h[i].KVs[0].Key
			if slices.ContainsFunc(h, func(o Operation) bool {
				return o.Outcome == Unknown && o.Kind == Delete && o.Key == lost
			}) {
				return false
			}
			h[i].KVs = h[i].KVs[1:]
			return true
		},
		"a stale linearizable read": func(rng *rand.Rand, h History) bool {
			i := rng.IntN(len(h))
			if !h[i].Serializable || h[i].Outcome != Done {
				return false
			}
			newest := int64(0)
			for _, o := range h {
				if o.Outcome == Done && o.Return < h[i].Call {
					newest = max(newest, o.Revision)
				}
			}
			h[i].Serializable = false
			return h[i].Revision < newest
		},
		"one revision for two writes": func(rng *rand.Rand, h History) bool {
			i, j := rng.IntN(len(h)), rng.IntN(len(h))
			if i == j || !h[i].wrote() || !h[j].wrote() {
				return false
			}
			h[i].Revision = h[j].Revision
			return true
		},
	}
	for name, damage := range damages {
		t.Run(name, func(t *testing.T) {
			reached := 0
			for seed := range uint64(400) {
				rng := rand.New(rand.NewPCG(seed, 2))
				h, _ := randomHistory(rng, 90)
				if !damage(rng, h) {
					continue
				}
				reached++
				var v *Violation
				if err := All(h); !errors.As(err, &v) {
					t.Fatalf("seed %d: the altered history was not rejected: %v", seed, err)
				}
			}
			if reached < 3 {
				t.Fatalf("only %d histories were altered", reached)
			}
		})
	}
}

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

func TestHistoryRoundTrip(t *testing.T) {
	h, _ := randomHistory(rand.New(rand.NewPCG(1, 1)), 50)
	var b bytes.Buffer
	if err := h.Write(&b); err != nil {
		t.Fatal(err)
	}
	again, err := Read(&b)
	if err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(h, again) {
		t.Fatal("the history read is not the one written")
	}
	if _, err := Read(strings.NewReader(`{"kind":"put"}{"knd":"put"}`)); err == nil ||
		!strings.Contains(err.Error(), "operation 1") {
		t.Fatalf("unknown field: %v", err)
	}
}

func TestMalformedHistories(t *testing.T) {
	cases := map[string]History{
		"same value": {
			{Kind: Put, Key: "a", Value: "v", Outcome: Done},
			{Kind: Put, Key: "b", Value: "v", Outcome: Done},
		},
		"unknown kind": {{Kind: "increment", Outcome: Done}},
		"outcome":      {{Kind: Put}},
		"backwards":    {{Kind: Put, Outcome: Done, Call: 2, Return: 1}},
	}
	for name, h := range cases {
		var v *Violation
		if err := All(h); err == nil || errors.As(err, &v) {
			t.Errorf("%s: got %v, want an error that is not a Violation", name, err)
		}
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
		h, _ := randomHistory(rng, 25)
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

// Read parses a history that was written by Write.
func Read(r io.Reader) (History, error) {
	var h History
	dec := json.NewDecoder(r)
	dec.DisallowUnknownFields()
	for {
		var o Operation
		err := dec.Decode(&o)
		if err == io.EOF {
			return h, nil
		}
		if err != nil {
			return nil, fmt.Errorf("failed to read operation %d of the history: %w", len(h), err)
		}
		h = append(h, o)
	}
}
