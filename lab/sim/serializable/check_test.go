package serializable

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/kvorum/kvorum/internal/hammer/history"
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
			var h history.History
			for line := range strings.Lines(td.Input) {
				o := parse(t, strings.Fields(line))
				if o.Kind == "final" {
					return verdict(Acknowledged(h, o.KVs, o.Revision))
				}
				h = append(h, o)
			}
			checks := map[string]func(history.History) error{
				"linearizable": history.Linearizable, "revisions": Revisions,
				"snapshots": Snapshots,
				"all":       All,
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

func parse(t *testing.T, f []string) history.Operation {
	t.Helper()
	o := history.Operation{Kind: history.Kind(f[0]), Outcome: history.Done}
	var rest []string
	switch f[0] {
	case "put":
		o.Key, o.Value, rest = f[1], f[2], f[3:]
	case "cas":
		o.Kind, o.Key, o.Value, rest = history.CompareAndPut, f[1], f[2], f[3:]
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
			var kv history.KV
			fmt.Sscanf(strings.NewReplacer("=", " ", "@", " ").Replace(a), "%s %s %d", &kv.Key,
				&kv.Value, &kv.ModRevision)
			o.KVs = append(o.KVs, kv)
		case strings.HasSuffix(a, "-?"):
			o.Outcome = history.Unknown
			fmt.Sscanf(a, "%d-", &o.Call)
		case strings.HasSuffix(a, "-!"):
			o.Outcome = history.Refused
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
	now      map[string]history.KV
	past     []map[string]history.KV // by revision
}

func newNaiveStore() *naiveStore {
	return &naiveStore{revision: 1, now: map[string]history.KV{},
		past: make([]map[string]history.KV, 2)}
}

func (s *naiveStore) at(revision int64, o *history.Operation) []history.KV {
	var out []history.KV
	for _, k := range []string{"a", "b", "c"} {
		if kv, ok := s.past[revision][k]; ok && o.Covers(k) {
			out = append(out, kv)
		}
	}
	return out
}

func (s *naiveStore) do(o *history.Operation, rng *rand.Rand) {
	write := func() {
		s.revision++
		s.now[o.Key] = history.KV{Key: o.Key, Value: o.Value, ModRevision: s.revision}
	}
	revision := s.revision
	if o.Serializable {
		revision = 1 + rng.Int64N(s.revision)
	}
	seen := s.at(revision, o)
	switch {
	case o.Kind == history.Put:
		write()
	case o.Kind == history.Delete && len(seen) > 0:
		s.revision++
		delete(s.now, o.Key)
		o.KVs = seen
	case o.Kind == history.CompareAndPut && (len(seen) == 0) == (o.ExpectRevision == 0) &&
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

func cloneMap(m map[string]history.KV) map[string]history.KV {
	out := map[string]history.KV{}
	for k, v := range m {
		out[k] = v
	}
	return out
}

// randomHistory returns a valid history. Each operation takes effect at one point between its call
// and its return. Some get no response, and some of those have no effect.
func randomHistory(rng *rand.Rand, n int) (history.History, *naiveStore) {
	s := newNaiveStore()
	var h history.History
	for i := range n {
		moment := int64(i*10 + 1000)
		o := history.Operation{
			Client: rng.IntN(5), Key: string("abc"[rng.IntN(3)]), Call: moment - rng.Int64N(60),
			Return: moment + rng.Int64N(60), Outcome: history.Done,
		}
		o.Kind = []history.Kind{history.Put, history.Put, history.Get, history.Get, history.Delete,
			history.CompareAndPut, history.Range}[rng.IntN(7)]
		o.Serializable = (o.Kind == history.Get || o.Kind == history.Range) && rng.IntN(3) == 0
		switch o.Kind {
		case history.Range:
			o.Key, o.End = "a", "d"
		case history.Put, history.CompareAndPut:
			o.Value = fmt.Sprint("v", i)
		}
		if kv, ok := s.now[o.Key]; ok && o.Kind == history.CompareAndPut && rng.IntN(3) > 0 {
			o.ExpectRevision, o.ExpectValue = kv.ModRevision, kv.Value
		}
		lost := rng.IntN(10) == 0
		if !lost || rng.IntN(2) == 0 {
			s.do(&o, rng)
		}
		if lost {
			o.Outcome, o.Return, o.Revision, o.Succeeded, o.KVs = history.Unknown, 0, 0, false, nil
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
		final := s.at(s.revision, &history.Operation{Kind: history.Range, End: "z"})
		if err := Acknowledged(h, final, s.revision); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

// TestAlteredHistoriesAreRejected alters one response in a valid history to make it invalid.
func TestAlteredHistoriesAreRejected(t *testing.T) {
	damages := map[string]func(*rand.Rand, history.History) bool{
		"a value from the future": func(rng *rand.Rand, h history.History) bool {
			i, j := rng.IntN(len(h)/3), 2*len(h)/3+rng.IntN(len(h)/3)
			if h[i].Outcome != history.Done || h[i].Kind != history.Get || len(h[i].KVs) == 0 ||
				!h[j].Wrote() ||
				h[j].Kind == history.Delete || h[j].Key != h[i].Key {
				return false
			}
			h[i].KVs = []history.KV{{Key: h[j].Key, Value: h[j].Value, ModRevision: h[j].Revision}}
			return true
		},
		"a lost write": func(rng *rand.Rand, h history.History) bool {
			i := rng.IntN(len(h))
			if h[i].Outcome != history.Done || h[i].Kind != history.Range || len(h[i].KVs) == 0 {
				return false
			}
			lost := h[i].KVs[0].Key
			if slices.ContainsFunc(h, func(o history.Operation) bool {
				return o.Outcome == history.Unknown && o.Kind == history.Delete && o.Key == lost
			}) {
				return false
			}
			h[i].KVs = h[i].KVs[1:]
			return true
		},
		"a stale linearizable read": func(rng *rand.Rand, h history.History) bool {
			i := rng.IntN(len(h))
			if !h[i].Serializable || h[i].Outcome != history.Done {
				return false
			}
			newest := int64(0)
			for _, o := range h {
				if o.Outcome == history.Done && o.Return < h[i].Call {
					newest = max(newest, o.Revision)
				}
			}
			h[i].Serializable = false
			return h[i].Revision < newest
		},
		"one revision for two writes": func(rng *rand.Rand, h history.History) bool {
			i, j := rng.IntN(len(h)), rng.IntN(len(h))
			if i == j || !h[i].Wrote() || !h[j].Wrote() {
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
				var v *history.Violation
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

func TestMalformedHistories(t *testing.T) {
	cases := map[string]history.History{
		"same value": {
			{Kind: history.Put, Key: "a", Value: "v", Outcome: history.Done},
			{Kind: history.Put, Key: "b", Value: "v", Outcome: history.Done},
		},
		"unknown kind": {{Kind: "increment", Outcome: history.Done}},
		"outcome":      {{Kind: history.Put}},
		"backwards":    {{Kind: history.Put, Outcome: history.Done, Call: 2, Return: 1}},
	}
	for name, h := range cases {
		var v *history.Violation
		if err := All(h); err == nil || errors.As(err, &v) {
			t.Errorf("%s: got %v, want an error that is not a Violation", name, err)
		}
	}
}
