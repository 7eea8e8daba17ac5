package runner

import (
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/kvorum/kvorum/internal/util/terminal"
)

// Spread summarizes the variation between the runs of one workload, if --runs repeats it.
type Spread struct {
	Clients  int     `json:"clients"`
	Rate     float64 `json:"rate,omitempty"`
	ValueMin int     `json:"value_min_bytes"`
	ValueMax int     `json:"value_max_bytes"`
	// Runs is the number of complete runs.
	Runs       int  `json:"runs"`
	Throughput Span `json:"throughput_per_second"`
	P50        Span `json:"p50_ms"`
	P99        Span `json:"p99_ms"`
	// Errors is the number of requests in these runs that were rejected or had an unknown outcome.
	Errors int64 `json:"errors"`
}

// Span is the median and the range of one metric over several runs.
type Span struct {
	Median float64 `json:"median"`
	Least  float64 `json:"least"`
	Most   float64 `json:"most"`
}

// spanOf summarizes a metric. runs must not be empty.
func spanOf(runs []*Run, figure func(*Run) float64) Span {
	var all []float64
	for _, run := range runs {
		all = append(all, figure(run))
	}
	return Span{Median: median(all), Least: slices.Min(all), Most: slices.Max(all)}
}

func (s Span) text(decimals int) string {
	return fmt.Sprintf("%.*f (%.*f to %.*f)", decimals, s.Median, decimals, s.Least, decimals,
		s.Most)
}

// spreadOf summarizes runs that cycled through the given number of workloads. Interrupted runs are
// not comparable and are skipped.
func spreadOf(runs []*Run, loads int) (all []Spread) {
	for load := range loads {
		var same []*Run
		var failed int64
		for i := load; i < len(runs); i += loads {
			if run := runs[i]; !run.Interrupted {
				same, failed = append(same, run), failed+run.All.Refused+run.All.Unknown
			}
		}
		if len(same) == 0 {
			continue
		}
		all = append(all, Spread{
			Clients: same[0].Clients, Rate: same[0].Rate,
			ValueMin: same[0].ValueMin, ValueMax: same[0].ValueMax,
			Runs: len(same), Errors: failed,
			Throughput: spanOf(same, throughput), P50: spanOf(same, p50), P99: spanOf(same, p99),
		})
	}
	return all
}

func throughput(r *Run) float64 { return r.All.Throughput }
func p50(r *Run) float64        { return millis(r.All.Latency.P50) }
func p99(r *Run) float64        { return millis(r.All.Latency.P99) }

// printSpread prints one line per workload.
func (r *Result) printSpread(out io.Writer) {
	fmt.Fprintln(out)
	t := terminal.Table{}
	t.Add("CLIENTS", "RATE", "VALUE", "RUNS", "PER SECOND", "P50, MS", "P99, MS", "ERRORS")
	for _, s := range r.Spread {
		t.Add(strconv.Itoa(s.Clients), fmt.Sprintf("%g", s.Rate), strconv.Itoa(s.ValueMax),
			strconv.Itoa(s.Runs), s.Throughput.text(0), s.P50.text(2), s.P99.text(2),
			strconv.FormatInt(s.Errors, 10))
	}
	t.Print(out)
	fmt.Fprintln(out, "\n"+
		"Values are medians of the complete runs, with the minimum and maximum in parentheses.")
}
