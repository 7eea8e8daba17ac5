package checkcmd

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestQuantiles(t *testing.T) {
	var l Latencies
	if s := l.Summary(); s != (Summary{}) {
		t.Errorf("empty summary: %+v", s)
	}
	for i := 1000; i > 0; i-- {
		l = append(l, time.Duration(i)*time.Millisecond)
	}
	want := Summary{
		Count: 1000, MinMS: 1, P50MS: 500, P90MS: 900, P99MS: 990, P999MS: 999, MaxMS: 1000,
	}
	if got := l.sorted().Summary(); got != want {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
	if mean, deviation := (Latencies{
		time.Second, 3 * time.Second,
	}).meanAndStddev(); mean != 2*time.Second || deviation != time.Second {
		t.Errorf("mean %v, deviation %v", mean, deviation)
	}
}

// TestCheckPerfLimits evaluates fast, slow, uneven and failing clusters.
func TestCheckPerfLimits(t *testing.T) {
	load := Load{Limit: 150, Clients: 50, Duration: 10 * time.Second}
	for _, c := range []struct {
		name string
		put  func(n int) (time.Duration, error)
		ok   []bool
	}{
		{
			"fast", func(int) (time.Duration, error) { return time.Millisecond, nil },
			[]bool{true, true, true},
		},
		{
			"at the limits",
			func(int) (time.Duration, error) { return 300 * time.Millisecond, nil },
			[]bool{true, true, true},
		},
		{
			"slow", func(int) (time.Duration, error) { return 600 * time.Millisecond, nil },
			[]bool{false, false, true},
		},
		{"one stall", func(n int) (time.Duration, error) {
			if n == 100 {
				return 501 * time.Millisecond, nil
			}
			return time.Millisecond, nil
		}, []bool{true, false, true}},
		{
			"uneven",
			func(n int) (time.Duration, error) {
				return time.Duration(n%2) * 400 * time.Millisecond, nil
			}, []bool{true, true, false},
		},
		{"a fast period does not make up for a slow one", func(n int) (time.Duration, error) {
			if n <= 750 {
				return 490 * time.Millisecond, nil
			}
			return time.Millisecond, nil
		}, []bool{false, true, false}},
		{"an error", func(n int) (time.Duration, error) {
			if n == 7 {
				return 0, errors.New("no")
			}
			return time.Millisecond, nil
		}, []bool{true, true, true, false}},
	} {
		synctest.Test(t, func(t *testing.T) {
			var mu sync.Mutex
			n := 0
			r, err := load.Check(t.Context(), func(string, ...any) {},
				func(context.Context, int, []byte) error {
					mu.Lock()
					n++
					take, err := c.put(n)
					mu.Unlock()
					time.Sleep(take)
					return err
				})
			var got []bool
			for _, v := range r.Verdicts {
				got = append(got, v.OK)
			}
			if err != nil || len(got) != len(c.ok) || r.OK != (AllOK(r.Verdicts)) {
				t.Fatalf("%s: %+v, %v", c.name, r, err)
			}
			for i := range got {
				if got[i] != c.ok[i] {
					t.Errorf("%s: %s", c.name, r.Verdicts[i])
				}
			}
		})
	}
}
