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
)

// undisturbed is the phase with which the others are compared.
const undisturbed = "none is sent: another learner works, the receiver is stopped"

// sending is the phase that counts, and mostSending how much higher its 99th percentile
// may be.
const (
	sending     = "a state is being sent"
	mostSending = 1.10
)

// load puts at a fixed rate.
type load struct {
	conns []*grpc.ClientConn
	ended chan struct{}
	once  sync.Once
	all   sync.WaitGroup

	mu    sync.Mutex
	now   string // the phase that puts count for; "" = none
	since time.Time
	order []string
	took  map[string][]time.Duration
	// those of took beside which the machine's memory monitor did not run
	alone    map[string][]time.Duration
	lasted   map[string]time.Duration
	used     map[string][]time.Duration // CPU, by member and then of the load itself
	usage    func() []time.Duration
	monitor  memoryMonitor
	ran      time.Duration   // of monitor, at the last put; used by run only
	before   []time.Duration // when the phase began
	failed   map[string]int
	dropped  int
	underWay int
}

func startLoad(conns []*grpc.ClientConn, perSecond int, usage func() []time.Duration) *load {
	l := &load{
		conns: conns, ended: make(chan struct{}), usage: usage,
		used: make(map[string][]time.Duration), monitor: findMemoryMonitor(),
		took: make(map[string][]time.Duration), alone: make(map[string][]time.Duration),
		lasted: make(map[string]time.Duration), failed: make(map[string]int),
	}
	l.all.Go(func() { l.run(time.Second / time.Duration(perSecond)) })
	return l
}

func (l *load) run(every time.Duration) {
	value := make([]byte, 256)
	due := time.Now()
	for i := 0; ; i++ {
		due = due.Add(every)
		if pause := time.Until(due); pause > 0 {
			select {
			case <-time.After(pause):
			case <-l.ended:
				return
			}
		}
		select {
		case <-l.ended:
			return
		default:
		}
		l.put(i, due, value)
	}
}

// put is due at a moment, and is timed from then on.
func (l *load) put(i int, due time.Time, value []byte) {
	l.mu.Lock()
	at := l.now
	if l.underWay++; l.underWay > underWayMax {
		l.underWay--
		l.dropped++
		l.mu.Unlock()
		return
	}
	l.mu.Unlock()
	before := l.ran // what held up this put counts as well
	l.ran = l.monitor.ran()
	l.all.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		_, err := pb.NewKVClient(l.conns[i%len(l.conns)]).Put(ctx, &pb.PutRequest{
			Key: fmt.Appendf(nil, "put/%04d", i%1000), Value: value,
		})
		took := time.Since(due)
		alone := l.monitor.ran() == before
		l.mu.Lock()
		defer l.mu.Unlock()
		l.underWay--
		if err != nil {
			l.failed[at]++
			return
		}
		l.took[at] = append(l.took[at], took)
		if alone {
			l.alone[at] = append(l.alone[at], took)
		}
	})
}

// phase says what puts that are due from now on count for.
func (l *load) phase(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	usage := l.usage()
	if l.now != "" {
		l.lasted[l.now] += time.Since(l.since)
		sums := l.used[l.now]
		if sums == nil {
			sums = make([]time.Duration, len(usage))
		}
		for i := range usage {
			sums[i] += usage[i] - l.before[i]
		}
		l.used[l.now] = sums
	}
	if name != "" && !slices.Contains(l.order, name) {
		l.order = append(l.order, name)
	}
	l.now, l.since, l.before = name, time.Now(), usage
}

// stop ends the puts and waits for those under way.
func (l *load) stop() {
	l.once.Do(func() { close(l.ended) })
	l.all.Wait()
}

// at returns a percentile, in milliseconds, of latencies in order.
func at(sorted []time.Duration, percent float64) float64 {
	if len(sorted) == 0 {
		return 0
	}
	i := min(len(sorted)-1, int(float64(len(sorted))*percent/100))
	return float64(sorted[i].Microseconds()) / 1000
}

// report prints the table.
func (l *load) report(t *testing.T) {
	t.Log("| puts while | seconds | puts | failed | p50, ms | p90, ms | p99, ms | p99.9, ms | " +
		"p99 to undisturbed | without the machine's memory monitor: puts | p99, ms | to " +
		"undisturbed | % of a CPU: each member, load |")
	t.Log("|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|")
	for _, name := range l.order {
		slices.Sort(l.took[name])
		slices.Sort(l.alone[name])
	}
	for _, name := range l.order {
		took, alone := l.took[name], l.alone[name]
		t.Logf("| %s | %.0f | %d | %d | %.2f | %.2f | %.2f | %.2f | %.2f | %d | %.2f | %.2f | %s |",
			name, l.lasted[name].Seconds(), len(took), l.failed[name],
			at(took, 50), at(took, 90), at(took, 99), at(took, 99.9), toUndisturbed(l.took, name),
			len(alone), at(alone, 99), toUndisturbed(l.alone, name), l.percent(name))
		// A small state may be installed between two puts.
		if len(took) == 0 && (name == sending || name == undisturbed) {
			t.Errorf("no put was measured while %s", name)
		}
		if l.failed[name] > 0 {
			t.Errorf("%d puts failed while %s", l.failed[name], name)
		}
	}
	l.judge(t)
	if l.dropped > 0 {
		t.Errorf("%d puts were not made: %d were under way", l.dropped, underWayMax)
	}
}

// toUndisturbed compares the 99th percentile of a phase, in order, with that of
// undisturbed.
func toUndisturbed(took map[string][]time.Duration, phase string) float64 {
	return at(took[phase], 99) / at(took[undisturbed], 99)
}

// judge holds the puts beside a state to mostSending: those that the machine's memory
// monitor left alone. It hits one put in fifty, with and without a state, and so decides
// alone what the 99th percentile of all is.
func (l *load) judge(t *testing.T) {
	ratio, all := toUndisturbed(l.alone, sending), toUndisturbed(l.took, sending)
	switch {
	case len(l.alone[sending]) == 0 || len(l.alone[undisturbed]) == 0:
		t.Error("not judged: there is no put that the machine's memory monitor left alone")
	case ratio <= mostSending:
		t.Logf("held: the 99th percentile is %.2f times that without, at most %.2f; of all puts "+
			"%.2f times", ratio, mostSending, all)
	case *boundsFlag:
		t.Errorf("NOT held: the 99th percentile is %.2f times that without, at most %.2f; of all "+
			"puts %.2f times", ratio, mostSending, all)
	default:
		t.Logf("not held, and not asked for (-bounds): the 99th percentile is %.2f times that "+
			"without, at most %.2f; of all puts %.2f times", ratio, mostSending, all)
	}
}

// percent is what a phase used of a processor.
func (l *load) percent(name string) string {
	var parts []string
	for _, used := range l.used[name] {
		parts = append(parts,
			fmt.Sprintf("%.0f", 100*used.Seconds()/max(0.001, l.lasted[name].Seconds())))
	}
	return strings.Join(parts, ", ")
}
