package kubeload

import (
	"bytes"
	"compress/gzip"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/hammer"
)

func TestValuesCompressLikeObjects(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var plain []byte
	for n := range 20 {
		plain = AppendValue(plain, rng, PodBytes(n), 0)
	}
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	if _, err := w.Write(plain); err != nil || w.Close() != nil {
		t.Fatal(err)
	}
	if ratio := float64(len(plain)) / float64(packed.Len()); ratio < 2.5 || ratio > 4.5 {
		t.Errorf("compression ratio is %.1f, want 2.5 to 4.5", ratio)
	}
}

func TestPodNamesAreDistinct(t *testing.T) {
	seen := map[string]bool{}
	for n := range 2 * podsPerNamespace {
		for generation := range 10 {
			name := string(AppendPodName(nil, n, generation))
			if seen[name] {
				t.Fatalf("generation %d of pod %d repeats the name %s", generation, n, name)
			}
			seen[name] = true
		}
	}
}

func TestRatesPerNode(t *testing.T) {
	for letter, want := range map[string]time.Duration{
		"l": 10 * time.Second, "n": 5 * time.Minute,
	} {
		if got := period / time.Duration(strings.Count(schedule, letter)); got != want {
			t.Errorf("%q is sent every %v, want %v", letter, got, want)
		}
	}
	if got := Rate(5000); math.Abs(got-700) > 1 {
		t.Errorf("5000 nodes send %g requests/s, want 700", got)
	}
}

func TestCriterion(t *testing.T) {
	slow := []hammer.Bar{{UpTo: time.Second, Count: 100}}
	for want, change := range map[string]func(*Report, *hammer.Result){
		"": func(*Report, *hammer.Result) {},
		"1 request failed": func(_ *Report, l *hammer.Result) {
			l.All.Unknown = 1
		},
		"20 scheduled requests were not sent": func(_ *Report, l *hammer.Result) {
			l.Unsent = 20
		},
		"the write p99 exceeds 500ms": func(_ *Report, l *hammer.Result) {
			l.Kinds[1].Kind = kindEvent
		},
		"the watch lag p99 exceeds 1s": func(r *Report, _ *hammer.Result) {
			r.WatchLag.P99 = 2e9
		},
		"2 watch events did not arrive": func(r *Report, _ *hammer.Result) {
			r.MissingEvents = 2
		},
		"no watch": func(r *Report, _ *hammer.Result) {
			r.Error = "no watch"
		},
	} {
		r, load := &Report{}, &hammer.Result{
			All: hammer.Figures{Done: 1000}, Unsent: 5,
			Kinds: []hammer.Figures{
				{Kind: kindLease, Histogram: []hammer.Bar{{UpTo: time.Millisecond, Count: 900}}},
				{Kind: kindList, Histogram: slow},
			},
		}
		change(r, load)
		r.Evaluate(load, true)
		if got := strings.Join(r.Problems, "; "); got != want || *r.Sustained != (want == "") {
			t.Errorf("sustained is %v with problems %q, want %q", *r.Sustained, got, want)
		}
	}
}

func TestShortRunIsNotSustained(t *testing.T) {
	for _, writes := range []int64{0, MinWrites - 1, MinWrites} {
		r := &Report{}
		r.Evaluate(&hammer.Result{Kinds: []hammer.Figures{
			{Kind: kindLease, Histogram: []hammer.Bar{{UpTo: time.Millisecond, Count: writes}}},
		}}, true)
		if short := writes < MinWrites; r.TooShort != short || (r.Sustained == nil) != short {
			t.Errorf("after %d writes: %+v", writes, r)
		}
	}
}
