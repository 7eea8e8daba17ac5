package kubeload

import (
	"fmt"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"

	"github.com/kvorum/kvorum/hammer"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// The criterion for a sustained load.
const (
	// MaxWriteP99 is half of Kubernetes' objective for the p99 of a mutating API call.
	MaxWriteP99 = 500 * time.Millisecond
	// MaxLagP99 is a third of the time after which a consistent list from the watch cache fails.
	MaxLagP99 = time.Second
	// maxUnsent is the fraction of the scheduled requests that may still be queued at the end.
	maxUnsent = 0.01
	// MinWrites is the smallest number of writes that has a 99th percentile.
	MinWrites = 100
)

// Report holds the results that are specific to the Kubernetes workload.
type Report struct {
	Nodes int `json:"nodes"`
	Pods  int `json:"pods"`
	// Writes is the latency of all kinds of writes together.
	Writes hammer.Latency `json:"write_latency"`
	// WatchLag is the time from sending a put until an API server receives its event. WatchEvents
	// is the number of such events.
	WatchLag    hammer.Latency `json:"watch_lag"`
	WatchEvents int64          `json:"watch_events"`
	// MissingEvents counts the events of acknowledged writes that had not arrived at the end.
	MissingEvents     int64 `json:"missing_events"`
	ProgressResponses int64 `json:"progress_responses"`
	Compactions       int   `json:"compactions"`
	// Error is the first failure of a watch or a compaction.
	Error string `json:"error,omitempty"`
	// TooShort is set if the run had no problem, but fewer than MinWrites writes.
	TooShort bool `json:"too_short,omitempty"`
	// Sustained is nil if the run was interrupted or too short, or if its rate was not derived from
	// Nodes.
	Sustained *bool `json:"sustained,omitempty"`
	// Problems lists the parts of the criterion that the run did not meet.
	Problems []string `json:"problems,omitempty"`
}

// Evaluate adds the write latency of the load and checks the criterion. If conclusive is set, it
// also sets Sustained or TooShort.
func (r *Report) Evaluate(load *hammer.Result, conclusive bool) {
	writes := newHistogram()
	for _, kind := range load.Kinds {
		if !isWrite(kind.Kind) {
			continue
		}
		for _, bar := range kind.Histogram {
			record(writes, int64(bar.UpTo), bar.Count)
		}
	}
	r.Writes = latencyOf(writes)
	check := func(failed bool, format string, args ...any) {
		if failed {
			r.Problems = append(r.Problems, fmt.Sprintf(format, args...))
		}
	}
	failed := load.All.Refused + load.All.Unknown
	check(failed > 0, "%s failed", textutil.Pluralize(failed, "request"))
	check(float64(load.Unsent) > max(1, maxUnsent*float64(load.Unsent+load.All.Done+failed)),
		"%d scheduled requests were not sent", load.Unsent)
	check(r.Writes.P99 > MaxWriteP99, "the write p99 exceeds %v", MaxWriteP99)
	check(r.WatchLag.P99 > MaxLagP99, "the watch lag p99 exceeds %v", MaxLagP99)
	check(r.MissingEvents > 0, "%s did not arrive",
		textutil.Pluralize(r.MissingEvents, "watch event"))
	check(r.Error != "", "%s", r.Error)
	r.TooShort = conclusive && len(r.Problems) == 0 && writes.TotalCount() < MinWrites
	if conclusive && !r.TooShort {
		r.Sustained = new(len(r.Problems) == 0)
	}
}

// maxLatency is the value to which longer latencies are clamped.
const maxLatency = int64(10 * time.Minute)

func newHistogram() *hdr.Histogram { return hdr.New(int64(time.Microsecond), maxLatency, 3) }

func record(h *hdr.Histogram, nanoseconds, count int64) {
	_ = h.RecordValues(min(max(nanoseconds, 0), maxLatency), count) // the value is in range
}

func latencyOf(h *hdr.Histogram) hammer.Latency {
	if h.TotalCount() == 0 {
		return hammer.Latency{}
	}
	at := func(percentile float64) time.Duration {
		return time.Duration(h.ValueAtPercentile(percentile))
	}
	return hammer.Latency{
		Min: time.Duration(h.Min()), Mean: time.Duration(h.Mean()), P50: at(50), P90: at(90),
		P99: at(99), P999: at(99.9), Max: time.Duration(h.Max()),
	}
}
