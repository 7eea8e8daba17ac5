package checkcmd

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/hammer"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// Load is one of the workloads of "etcdctl check perf": a target write rate, a number of clients
// and a duration.
type Load struct {
	Limit    int // writes per second
	Clients  int
	Duration time.Duration
}

// Loads lists the workloads by short name.
var Loads = map[string]Load{
	"s":  {150, 50, time.Minute},
	"m":  {1000, 200, time.Minute},
	"l":  {8000, 500, time.Minute},
	"xl": {15000, 1000, time.Minute},
}

// names maps the long workload names to the short ones.
var names = map[string]string{"small": "s", "medium": "m", "large": "l", "xLarge": "xl"}

// LoadNamed looks up a workload by its short or long name, and also returns the short name.
func LoadNamed(name string) (load Load, short string, ok bool) {
	if known, ok := names[name]; ok {
		name = known
	}
	load, ok = Loads[name]
	return load, name, ok
}

// The pass criteria and the key size are those of etcdctl.
const (
	minThroughputRatio = 0.9 // fraction of the target write rate
	maxLatency         = 500 * time.Millisecond
	maxStddev          = 100 * time.Millisecond

	keyBytes = 256
	// maxCatchUp limits how far the writes may fall behind schedule, in addition to one write per
	// client. Writes that are further behind are skipped so that, as in etcdctl, a fast period
	// cannot make up for the throughput of a slow one.
	maxCatchUp = 50 * time.Millisecond
)

// LoadReport is the result of Load.Check.
type LoadReport struct {
	OK              bool           `json:"ok"`
	Load            string         `json:"load"`
	WritesPerSecond float64        `json:"writes_per_second"`
	Writes          Summary        `json:"writes"`
	DeviationMS     float64        `json:"standard_deviation_ms"`
	Errors          map[string]int `json:"errors"`
	Verdicts        []Verdict      `json:"verdicts"`
}

// Check runs the workload and evaluates the results. It calls put with the client's number and a
// key for each write.
func (load Load) Check(
	ctx context.Context, show ProgressFunc, put func(ctx context.Context, client int,
		key []byte) error,
) (LoadReport, error) {
	var mu sync.Mutex // guards took and failures, and serializes show
	// hammer's histograms are not used, because they are rounded and have no standard deviation.
	var took Latencies
	failures := make(map[string]int)
	var scheduled atomic.Int64
	step := time.Second / time.Duration(load.Limit)
	maxDelay := maxCatchUp + time.Duration(load.Clients)*step
	began := time.Now()
	write := func(client int) {
		start := time.Now()
		if start.Sub(began)-time.Duration(scheduled.Add(1)-1)*step > maxDelay {
			return
		}
		key := make([]byte, keyBytes)
		binary.BigEndian.PutUint64(key, rand.Uint64N(math.MaxInt64))
		err := put(context.WithoutCancel(ctx), client, key) // put applies its own timeout
		one := time.Since(start)
		mu.Lock()
		defer mu.Unlock()
		if err != nil {
			failures[textutil.OneLine(err.Error())]++
		} else {
			took = append(took, one)
		}
		show("%v of %v, %d writes", time.Since(began).Round(time.Second), load.Duration, len(took))
	}
	_, err := hammer.Run(ctx,
		hammer.Load{Clients: load.Clients, Rate: float64(load.Limit), Duration: load.Duration},
		func(client int) (hammer.Client, error) {
			return hammer.ClientFunc(func(context.Context) (string, error) {
				write(client)
				return "put", nil
			}), nil
		})
	return load.evaluate(took, failures, time.Since(began)), err
}

func (load Load) evaluate(
	took Latencies, failures map[string]int, lasted time.Duration,
) LoadReport {
	sorted := took.sorted()
	_, deviation := took.meanAndStddev()
	slowest := sorted.quantile(1)
	rate := float64(len(took)) / lasted.Seconds()
	r := LoadReport{
		WritesPerSecond: math.Round(rate*10) / 10, Writes: sorted.Summary(),
		DeviationMS: millis(deviation), Errors: failures,
	}
	r.Verdicts = []Verdict{
		{
			rate > minThroughputRatio*float64(load.Limit),
			fmt.Sprintf("throughput is %.0f writes/s (minimum %.0f)", rate,
				minThroughputRatio*float64(load.Limit)),
		},
		{
			slowest <= maxLatency,
			fmt.Sprintf("the slowest write took %.6fs (limit %v)", slowest.Seconds(),
				maxLatency),
		},
		{
			deviation <= maxStddev,
			fmt.Sprintf("the standard deviation is %.6fs (limit %v)",
				deviation.Seconds(), maxStddev),
		},
	}
	for _, text := range slices.Sorted(maps.Keys(failures)) {
		r.Verdicts = append(r.Verdicts, Verdict{
			Text: fmt.Sprintf("%d writes failed: %s", failures[text], text),
		})
	}
	r.OK = AllOK(r.Verdicts)
	return r
}
