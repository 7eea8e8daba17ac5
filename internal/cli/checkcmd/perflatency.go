package checkcmd

import (
	"fmt"
	"math"
	"slices"
	"time"
)

// ProgressFunc is called periodically to report the progress of a check. Calls are serialized.
type ProgressFunc func(format string, args ...any)

// Latencies is a set of latency samples.
type Latencies []time.Duration

// Summary holds the percentiles of a set of latencies.
type Summary struct {
	Count  int     `json:"count"`
	MinMS  float64 `json:"min_ms"`
	P50MS  float64 `json:"p50_ms"`
	P90MS  float64 `json:"p90_ms"`
	P99MS  float64 `json:"p99_ms"`
	P999MS float64 `json:"p999_ms"`
	MaxMS  float64 `json:"max_ms"`
}

// quantile returns the q-quantile (0 <= q <= 1) by the nearest-rank method, or 0 if l is empty. l
// must be sorted.
func (l Latencies) quantile(q float64) time.Duration {
	if len(l) == 0 {
		return 0
	}
	return l[max(int(math.Ceil(q*float64(len(l))))-1, 0)]
}

func (l Latencies) sorted() Latencies { return slices.Sorted(slices.Values(l)) }

// Summary returns the percentiles of l, which must be sorted.
func (l Latencies) Summary() Summary {
	return Summary{
		Count: len(l), MinMS: millis(l.quantile(0)), P50MS: millis(l.quantile(0.5)),
		P90MS: millis(l.quantile(0.9)),
		P99MS: millis(l.quantile(0.99)), P999MS: millis(l.quantile(0.999)),
		MaxMS: millis(l.quantile(1)),
	}
}

// Cells formats the summary as a table row that matches Headings.
func (s Summary) Cells() []string {
	cells := []string{fmt.Sprint(s.Count)}
	for _, ms := range []float64{s.MinMS, s.P50MS, s.P90MS, s.P99MS, s.P999MS, s.MaxMS} {
		cells = append(cells, fmt.Sprintf("%.2f ms", ms))
	}
	return cells
}

// Headings are the column headings for Summary.Cells.
var Headings = []string{"COUNT", "MIN", "P50", "P90", "P99", "P99.9", "MAX"}

// meanAndStddev returns the mean and the standard deviation.
func (l Latencies) meanAndStddev() (mean, deviation time.Duration) {
	if len(l) == 0 {
		return 0, 0
	}
	sum := 0.0
	for _, d := range l {
		sum += d.Seconds()
	}
	average, squares := sum/float64(len(l)), 0.0
	for _, d := range l {
		squares += (d.Seconds() - average) * (d.Seconds() - average)
	}
	return seconds(average), seconds(math.Sqrt(squares / float64(len(l))))
}

func millis(d time.Duration) float64 { return math.Round(d.Seconds()*1e6) / 1e3 }

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// Verdict is the result of comparing one measurement with its limit.
type Verdict struct {
	OK   bool   `json:"ok"`
	Text string `json:"text"`
}

func (v Verdict) String() string {
	if v.OK {
		return "PASS: " + v.Text
	}
	return "FAIL: " + v.Text
}

// AllOK reports whether all checks passed.
func AllOK(verdicts []Verdict) bool {
	return !slices.ContainsFunc(verdicts, func(v Verdict) bool { return !v.OK })
}
