package runner

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/hammer"
)

func TestSpreadIsOfTheSameLoad(t *testing.T) {
	var runs []*Run
	for i, rate := range []float64{30, 500, 10, 700, 20, 1} {
		all := hammer.Figures{Throughput: rate, Unknown: 1}
		all.Latency.P50, all.Latency.P99 = time.Duration(i)*time.Millisecond, time.Second
		runs = append(runs, &Run{Clients: 1 + i%2, Result: &hammer.Result{All: all}})
	}
	runs[5].Interrupted = true
	second := Span{1000, 1000, 1000}
	want := []Spread{
		{
			Clients: 1, Runs: 3, Errors: 3,
			Throughput: Span{20, 10, 30}, P50: Span{2, 0, 4}, P99: second,
		},
		{
			Clients: 2, Runs: 2, Errors: 2,
			Throughput: Span{600, 500, 700}, P50: Span{2, 1, 3}, P99: second,
		},
	}
	if got := spreadOf(runs, 2); !slices.Equal(got, want) {
		t.Errorf("got %+v\nwant %+v", got, want)
	}
	if got := spreadOf(runs[:1], 2); len(got) != 1 {
		t.Errorf("with a workload that never ran: %+v", got)
	}
}

// TestRunsCycleThroughSweep checks that rounds interleave the workloads, so that changing
// conditions affect all of them.
func TestRunsCycleThroughSweep(t *testing.T) {
	args := []string{
		"--endpoints", newMember(t, "a"), "--total", "20", "--keys", "5", "--warm-up", "0",
	}
	out, err := try(t, append(args, "--clients", "1,3", "--runs", "2", "--verify", "-o", "json")...)
	var res Result
	if err != nil || json.Unmarshal([]byte(out), &res) != nil {
		t.Fatalf("%v: %s", err, out)
	}
	var order []int
	for _, run := range res.Runs {
		order = append(order, 10*run.Round+run.Clients)
	}
	if !slices.Equal(order, []int{11, 13, 21, 23}) || len(res.Spread) != 2 ||
		res.Spread[1].Clients != 3 || res.Spread[1].Runs != 2 {
		t.Errorf("rounds and clients %v, spread %+v", order, res.Spread)
	}
	if flags := res.Members[0].Flags; len(flags) != 0 {
		t.Errorf("an embedded member reveals its program's flags: %q", flags)
	}
	out, err = try(t, append(args, "--clients", "2", "--runs", "2", "--verify")...)
	if err != nil || !strings.Contains(out, "RUNS") || !strings.Contains(out, "\nRound 2: ") ||
		!strings.Contains(out, "passed in all 2 runs") {
		t.Errorf("%v: %s", err, out)
	}
}
