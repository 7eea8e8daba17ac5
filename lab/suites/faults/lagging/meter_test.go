package lagging

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/lab/load"
)

// undisturbed is the baseline phase.
const undisturbed = "no transfer (receiver paused, other learner running)"

// sending is the phase under test. mostSending is the limit for its 99th percentile, relative to
// the baseline.
const (
	sending     = "snapshot transfer"
	mostSending = 1.10
)

// meter records the latency of puts and the use of CPU, by phase.
type meter struct {
	mu    sync.Mutex
	now   string // current phase; "" means that puts are not measured
	since time.Time
	order []string
	took  map[string][]time.Duration
	// alone is the subset of took during which the kernel's memory monitor did not run.
	alone    map[string][]time.Duration
	lasted   map[string]time.Duration
	used     map[string][]time.Duration // CPU time of each member, then of the load generator
	usage    func() []time.Duration
	monitor  memoryMonitor
	ran      time.Duration   // the monitor's CPU time at the last put
	before   []time.Duration // usage at the start of the phase
	failed   map[string]int
	inFlight int
	peak     int // the maximum of inFlight
}

func newMeter(usage func() []time.Duration) *meter {
	return &meter{
		usage: usage, used: make(map[string][]time.Duration), monitor: findMemoryMonitor(),
		took: make(map[string][]time.Duration), alone: make(map[string][]time.Duration),
		lasted: make(map[string]time.Duration), failed: make(map[string]int),
	}
}

// startPuts puts at a fixed rate, and measures each latency from the time the put was due.
func (m *meter) startPuts(t *testing.T, conns []*grpc.ClientConn, perSecond int) *load.Writes {
	began, every, value := time.Now(), time.Second/time.Duration(perSecond), make([]byte, 256)
	return load.Start(t.Context(), t, load.Config{
		Writers: 1, Interval: every, Overlap: true, Timeout: 10 * time.Second, Drain: true,
		Write: func(ctx context.Context, _, n int) (load.Write, error) {
			put := &pb.PutRequest{Key: fmt.Appendf(nil, "put/%04d", n%1000), Value: value}
			end := m.begin(began.Add(time.Duration(n+1) * every))
			_, err := pb.NewKVClient(conns[n%len(conns)]).Put(ctx, put)
			end(err)
			return load.Write{}, err
		},
	})
}

// begin records the start of a put, and returns the function that records its result.
func (m *meter) begin(due time.Time) (end func(error)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.inFlight++
	m.peak = max(m.peak, m.inFlight)
	at, before := m.now, m.ran // include monitor activity that delayed the start of this put
	m.ran = m.monitor.ran()
	return func(err error) {
		took, alone := time.Since(due), m.monitor.ran() == before
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.inFlight--; err != nil {
			m.failed[at]++
			return
		}
		m.took[at] = append(m.took[at], took)
		if alone {
			m.alone[at] = append(m.alone[at], took)
		}
	}
}

// phase sets the phase that subsequent puts are attributed to.
func (m *meter) phase(name string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	usage := m.usage()
	if m.now != "" {
		m.lasted[m.now] += time.Since(m.since)
		sums := m.used[m.now]
		if sums == nil {
			sums = make([]time.Duration, len(usage))
		}
		for i := range usage {
			sums[i] += usage[i] - m.before[i]
		}
		m.used[m.now] = sums
	}
	if name != "" && !slices.Contains(m.order, name) {
		m.order = append(m.order, name)
	}
	m.now, m.since, m.before = name, time.Now(), usage
}

// at returns a percentile of sorted latencies, in milliseconds.
func at(sorted []time.Duration, percent float64) float64 {
	if len(sorted) == 0 {
		return 0
	}
	i := min(len(sorted)-1, int(float64(len(sorted))*percent/100))
	return float64(sorted[i].Microseconds()) / 1000
}

// report logs the results as a Markdown table.
func (m *meter) report(t *testing.T) {
	t.Log("| phase | seconds | puts | failed | p50, ms | p90, ms | p99, ms | p99.9, ms | p99 / " +
		"baseline | puts without DAMON activity | their p99, ms | their p99 / baseline | % CPU: " +
		"each member, load |")
	t.Log("|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|")
	for _, name := range m.order {
		slices.Sort(m.took[name])
		slices.Sort(m.alone[name])
	}
	for _, name := range m.order {
		took, alone := m.took[name], m.alone[name]
		t.Logf("| %s | %.0f | %d | %d | %.2f | %.2f | %.2f | %.2f | %.2f | %d | %.2f | %.2f | %s |",
			name, m.lasted[name].Seconds(), len(took), m.failed[name],
			at(took, 50), at(took, 90), at(took, 99), at(took, 99.9), toUndisturbed(m.took, name),
			len(alone), at(alone, 99), toUndisturbed(m.alone, name), m.percent(name))
		// A small snapshot may be installed between two puts.
		if len(took) == 0 && (name == sending || name == undisturbed) {
			t.Errorf("no put was measured in phase: %s", name)
		}
		if m.failed[name] > 0 {
			t.Errorf("%d puts failed in phase: %s", m.failed[name], name)
		}
	}
	m.checkLimit(t)
	if m.peak > maxInFlight {
		t.Errorf("%d puts were in flight, more than %d", m.peak, maxInFlight)
	}
}

// toUndisturbed returns the ratio of a phase's 99th percentile to the baseline's. The latencies
// must be sorted.
func toUndisturbed(took map[string][]time.Duration, phase string) float64 {
	return at(took[phase], 99) / at(took[undisturbed], 99)
}

// checkLimit compares the latency during the transfer with mostSending. It considers only puts
// during which the kernel's memory monitor did not run. The monitor delays about one put in fifty
// in every phase, so it would otherwise determine the 99th percentile.
func (m *meter) checkLimit(t *testing.T) {
	ratio, all := toUndisturbed(m.alone, sending), toUndisturbed(m.took, sending)
	switch {
	case len(m.alone[sending]) == 0 || len(m.alone[undisturbed]) == 0:
		t.Error("cannot compare: the kernel's memory monitor ran during every put")
	case ratio <= mostSending:
		t.Logf("within limit: p99 is %.2f times the baseline, limit %.2f; %.2f times for all puts",
			ratio, mostSending, all)
	case *boundsFlag:
		t.Errorf("limit exceeded: p99 is %.2f times the baseline, limit %.2f; %.2f times for all "+
			"puts", ratio, mostSending, all)
	default:
		t.Logf("limit exceeded (ignored without -bounds): p99 is %.2f times the baseline, limit "+
			"%.2f; %.2f times for all puts", ratio, mostSending, all)
	}
}

// percent formats each process's CPU usage in a phase as a percentage of one CPU.
func (m *meter) percent(name string) string {
	var parts []string
	for _, used := range m.used[name] {
		parts = append(parts,
			fmt.Sprintf("%.0f", 100*used.Seconds()/max(0.001, m.lasted[name].Seconds())))
	}
	return strings.Join(parts, ", ")
}
