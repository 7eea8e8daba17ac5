package runner

import (
	"cmp"
	"context"
	"crypto/tls"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// Every is the sampling interval.
	Every = time.Second
	// scrapeTimeout limits the wait for one member, and maxMetricsBytes the size of its response.
	scrapeTimeout   = 900 * time.Millisecond
	maxMetricsBytes = 16 << 20
)

// Reading is the resource usage of one process since the previous reading.
type Reading struct {
	At time.Time `json:"at"`
	// Length is the time since the previous reading.
	Length time.Duration `json:"length_ns"`
	// CPU is the usage in cores; 1.5 means one and a half cores.
	CPU float64 `json:"cpu"`
	// MachineCPU is the usage of all processes on the machine, in cores. It is set only for this
	// process, and only on Linux.
	MachineCPU float64 `json:"machine_cpu,omitempty"`
	// ResidentBytes is the resident set size at the time of the reading.
	ResidentBytes int64 `json:"resident_bytes"`
	// Syncs is the number of Raft log syncs per second, and Sync their mean duration.
	Syncs float64       `json:"syncs_per_second"`
	Sync  time.Duration `json:"sync_ns"`
	// LogBytes is the number of bytes written to the Raft log per second.
	LogBytes float64 `json:"log_bytes_per_second"`
	// ReceivedBytes and SentBytes are the client and peer traffic per second. For this process,
	// they are the traffic of the machine's network interfaces, excluding loopback.
	ReceivedBytes float64 `json:"received_bytes_per_second"`
	SentBytes     float64 `json:"sent_bytes_per_second"`
}

// Process holds the readings of a member or of this process.
type Process struct {
	Name     string    `json:"name"`
	Readings []Reading `json:"readings"`
	// Events records when the member was or became the leader, and when it became unreachable or
	// reachable again.
	Events []Event `json:"events"`
	// Unsynced is true if the member wrote to its Raft log but reported no syncs.
	Unsynced bool `json:"unsynced,omitempty"`
	// Error is set if the last reading failed.
	Error string `json:"error,omitempty"`

	url  string // URL of /metrics, or "" for this process
	last totals
}

// Store is a member's database size. Bytes is the current size, Grown the increase since the
// previous reading, and Quota the size at which the member rejects writes, or 0 or less if there is
// no quota.
type Store struct{ Bytes, Grown, Quota int64 }

// Event is a change in a member's status. The report's script matches the end of Text.
type Event struct {
	At   time.Time `json:"at"`
	Text string    `json:"text"`
}

func (p *Process) addEvent(text string) {
	p.Events = append(p.Events, Event{time.Now(), p.Name + " " + text})
}

// Gauge takes readings until Stop is called.
type Gauge struct {
	processes []*Process
	onSize    func(Store)
	http      *http.Client
	stop      context.CancelFunc
	done      chan struct{}
}

// StartGauge starts sampling the members at the given endpoints, and this process, which is listed
// last. names optionally maps endpoints to display names. config is nil if the members do not use
// TLS. user, unless it is nil, logs in where the metrics require that. onSize is called with a
// member's database size after each reading, from several goroutines.
func StartGauge(
	endpoints []string, names map[string]string, config *tls.Config, user *url.Userinfo,
	onSize func(Store),
) *Gauge {
	g := &Gauge{onSize: onSize, http: newClient(config), done: make(chan struct{})}
	g.http.Timeout = scrapeTimeout
	for _, e := range endpoints {
		at := urlOf(e, config) + "/metrics?" + metricFilter.Encode()
		if user != nil {
			at = strings.Replace(at, "://", "://"+user.String()+"@", 1)
		}
		g.processes = append(g.processes, &Process{Name: cmp.Or(names[e], e), url: at})
	}
	g.processes = append(g.processes, &Process{Name: "hammer itself"})
	ctx, stop := context.WithCancel(context.Background())
	g.stop = stop
	go g.run(ctx)
	return g
}

func (g *Gauge) run(ctx context.Context) {
	defer close(g.done)
	var all sync.WaitGroup
	defer all.Wait()
	apart := Every / time.Duration(len(g.processes))
	for n, p := range g.processes {
		all.Go(func() { g.follow(ctx, p, time.Duration(n+1)*apart) })
	}
}

// follow samples a process immediately and then every second, at the offset from. Scrapes are
// staggered because each one occupies a member for a few milliseconds, and simultaneous scrapes
// would show in the measured latencies.
func (g *Gauge) follow(ctx context.Context, p *Process, from time.Duration) {
	p.read(ctx, g)
	began := time.Now().Add(from)
	for pause := from; wait.For(ctx, pause); pause = Every - time.Since(began)%Every {
		p.read(ctx, g)
	}
}

// Stop stops sampling and returns the readings.
func (g *Gauge) Stop() []*Process {
	g.stop()
	<-g.done
	g.http.CloseIdleConnections()
	for _, p := range g.processes {
		p.Unsynced = p.neverSynced()
	}
	return g.processes
}

func (p *Process) read(ctx context.Context, g *Gauge) {
	now, err := p.totals(ctx, g.http)
	if ctx.Err() != nil {
		return
	}
	before := p.last
	if err != nil {
		if p.Error == "" && !before.at.IsZero() {
			p.addEvent("is unreachable")
		}
		p.Error = err.Error()
		return
	}
	if p.Error != "" && !before.at.IsZero() {
		p.addEvent("is reachable again")
	}
	switch {
	case now.leads <= before.leads:
	case before.at.IsZero():
		p.addEvent("was the leader at the start")
	default:
		p.addEvent("became the leader")
	}
	p.Error, p.last = "", now
	if p.url != "" {
		store := Store{Bytes: int64(now.dbSize), Quota: int64(now.quota)}
		if !before.at.IsZero() {
			store.Grown = int64(now.dbSize - before.dbSize)
		}
		g.onSize(store)
	}
	if before.at.IsZero() || now.restartedSince(before) {
		return
	}
	length := now.at.Sub(before.at)
	in := length.Seconds()
	r := Reading{
		At: now.at, Length: length,
		CPU: (now.cpu - before.cpu) / in, ResidentBytes: int64(now.resident),
		MachineCPU:    (now.machine - before.machine) / in,
		Syncs:         (now.syncs - before.syncs) / in,
		LogBytes:      (now.logged - before.logged) / in,
		ReceivedBytes: (now.received - before.received) / in,
		SentBytes:     (now.sent - before.sent) / in,
	}
	if n := now.syncs - before.syncs; n > 0 {
		r.Sync = time.Duration((now.syncing - before.syncing) / n * float64(time.Second))
	}
	p.Readings = append(p.Readings, r)
}

// neverSynced reports whether the log grew in several readings and was synced in none. A single
// such reading may be caused by a stalled disk.
func (p *Process) neverSynced() bool {
	grew := 0
	for _, r := range p.Readings {
		if r.Syncs > 0 {
			return false
		}
		if r.LogBytes > 0 {
			grew++
		}
	}
	return p.last.countsSyncs && grew > 1
}

func (p *Process) totals(ctx context.Context, c *http.Client) (totals, error) {
	if p.url == "" {
		u, err := procs.ProcessUsage(os.Getpid())
		t := totals{at: time.Now(), cpu: u.CPU.Seconds(), resident: float64(u.ResidentBytes)}
		t.received, t.sent = networks()
		t.machine = processors()
		return t, err
	}
	body, err := get(ctx, c, p.url)
	if err != nil {
		return totals{}, err
	}
	defer body.Close()
	t := parse(io.LimitReader(body, maxMetricsBytes))
	t.at = time.Now()
	return t, nil
}

// Mean returns the mean of the readings that lie entirely between from and to. ok is false if there
// are none, which can happen if the period is barely longer than Every.
func (p *Process) Mean(from, to time.Time) (mean Reading, ok bool) {
	whole, syncs := 0.0, 0.0
	for _, r := range p.Readings {
		if r.At.Add(-r.Length).Before(from) || r.At.After(to) {
			continue
		}
		n := r.Length.Seconds()
		whole += n
		mean.At, mean.Length = r.At, mean.Length+r.Length
		mean.CPU += r.CPU * n
		mean.MachineCPU += r.MachineCPU * n
		mean.ResidentBytes += int64(float64(r.ResidentBytes) * n)
		mean.Syncs += r.Syncs * n
		mean.LogBytes += r.LogBytes * n
		mean.ReceivedBytes += r.ReceivedBytes * n
		mean.SentBytes += r.SentBytes * n
		syncs += float64(r.Sync) * r.Syncs * n
	}
	if whole == 0 {
		return Reading{}, false
	}
	if mean.Syncs > 0 {
		mean.Sync = time.Duration(syncs / mean.Syncs)
	}
	mean.CPU /= whole
	mean.MachineCPU /= whole
	mean.ResidentBytes = int64(float64(mean.ResidentBytes) / whole)
	mean.Syncs /= whole
	mean.LogBytes /= whole
	mean.ReceivedBytes /= whole
	mean.SentBytes /= whole
	return mean, true
}
