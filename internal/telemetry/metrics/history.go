package metrics

import (
	"math"
	"sync"
	"time"

	"github.com/prometheus/procfs"

	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// SampleInterval is the time between samples, and HistoryLength the time for which they are
	// kept. The history takes less than 64 KiB.
	SampleInterval = 5 * time.Second
	HistoryLength  = time.Hour
	maxSamples     = int(HistoryLength / SampleInterval)

	// requestBuckets and syncBuckets are the sizes of the latency histograms, including the
	// unbounded bucket. Requests in the buckets from firstSlowBucket on took longer than 128 ms.
	requestBuckets  = 15
	syncBuckets     = 18
	firstSlowBucket = 8
	// firstSyncMillis is the upper bound of the first bucket of fsync latencies.
	firstSyncMillis = 0.125
)

// Sample describes a member during the SampleInterval that ends at Time. A latency is 0 if nothing
// was measured in the interval.
type Sample struct {
	// Time is Unix time in seconds, and a multiple of SampleInterval, so that the samples of
	// different members can be combined.
	Time int64 `json:"time"`
	// Leader is the leader at the end of the interval, or 0 if the member knew none.
	Leader group.MemberID `json:"-"`
	// Writes counts the puts and deletes that the member applied, and Reads the ranges it served.
	Writes      float32 `json:"writes_per_second"`
	Reads       float32 `json:"reads_per_second"`
	Slow        float32 `json:"slow_per_second"`
	Entries     float32 `json:"entries_per_second"`
	WatchEvents float32 `json:"watch_events_per_second"`
	WriteP50    float32 `json:"write_p50_ms,omitempty"`
	WriteP99    float32 `json:"write_p99_ms,omitempty"`
	ReadP99     float32 `json:"read_p99_ms,omitempty"`
	SyncP99     float32 `json:"sync_p99_ms,omitempty"`
	CPU         float32 `json:"cpu_percent"`
	// MemoryBytes is the resident memory of the process, or 0 if the platform does not report it.
	MemoryBytes   int64 `json:"memory_bytes,omitempty"`
	DatabaseBytes int64 `json:"database_bytes"`
	Keys          int64 `json:"keys"`
}

// RecordHistory starts sampling a member. Services must not be called afterward.
func (m *Metrics) RecordHistory(server *member.Server) {
	m.wait.Go(func() { m.runHistory(server) })
}

// History returns the samples of the given last period, oldest first.
func (m *Metrics) History(period time.Duration) []Sample {
	return m.history.since(time.Now().Add(-period).Unix())
}

// history is a ring of the latest maxSamples samples. It is safe for concurrent use.
type history struct {
	mu      sync.Mutex
	samples [maxSamples]Sample
	count   int // samples ever added
}

func (h *history) add(s Sample) {
	h.mu.Lock()
	defer h.mu.Unlock()
	// After the clock was set back, drop the samples that now lie in the future.
	for h.count > 0 && h.samples[(h.count-1)%maxSamples].Time >= s.Time {
		h.count--
		h.samples[h.count%maxSamples] = Sample{}
	}
	h.samples[h.count%maxSamples] = s
	h.count++
}

// since returns the samples after a Unix time, oldest first.
func (h *history) since(after int64) (out []Sample) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := max(0, h.count-maxSamples); i < h.count; i++ {
		if s := &h.samples[i%maxSamples]; s.Time > after {
			out = append(out, *s)
		}
	}
	return out
}

// runHistory takes a sample at every multiple of SampleInterval.
func (m *Metrics) runHistory(server *member.Server) {
	before := m.read(server)
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		// Skip a boundary that is so near that the rates would be mostly noise.
		next := time.Now().Add(SampleInterval + time.Second).Truncate(SampleInterval)
		timer.Reset(time.Until(next))
		select {
		case <-timer.C:
		case <-server.Done():
			return
		case <-m.stop:
			return
		}
		now := m.read(server)
		m.history.add(sampleOf(before, now))
		before = now
	}
}

// reading holds a member's cumulative counters and gauges at one time.
type reading struct {
	at            time.Time
	member        monitor.Measurements
	leader        group.MemberID
	writes, reads [requestBuckets]uint64
	syncs         [syncBuckets]uint64
	cpuSeconds    float64
	memoryBytes   int64
}

func (m *Metrics) read(server *member.Server) *reading {
	r := &reading{at: time.Now(), member: server.Monitor.Meter.Measure()}
	r.leader, _ = server.Local.LeaderChanged()
	for name, counts := range map[string][]uint64{
		"Put": r.writes[:], "DeleteRange": r.writes[:], "Txn": r.writes[:], "Range": r.reads[:],
	} {
		if x := m.rpcs.methods["/etcdserverpb.KV/"+name]; x != nil {
			x.succeeded.addTo(counts)
			x.failed.addTo(counts)
		}
	}
	m.syncTimes.addTo(r.syncs[:])
	if !m.cfg.Shared {
		r.cpuSeconds, r.memoryBytes = m.processUsage()
	}
	return r
}

// processUsage returns the CPU time and the resident memory of this process. On Linux it reads one
// small file, which is much cheaper than the process collector.
func (m *Metrics) processUsage() (cpuSeconds float64, memoryBytes int64) {
	if self, err := procfs.Self(); err == nil {
		if stat, err := self.Stat(); err == nil {
			return stat.CPUTime(), int64(stat.ResidentMemory())
		}
	}
	families, _ := m.process.Gather() // after an error, it returns the metrics that it could read
	for _, f := range families {
		switch f.GetName() {
		case "process_cpu_seconds_total":
			cpuSeconds = f.Metric[0].GetCounter().GetValue()
		case "process_resident_memory_bytes":
			memoryBytes = int64(f.Metric[0].GetGauge().GetValue())
		}
	}
	return cpuSeconds, memoryBytes
}

func sampleOf(before, now *reading) Sample {
	seconds := now.at.Sub(before.at).Seconds()
	rate := func(before, now uint64) float32 {
		return round(float64(now-min(before, now)) / seconds) // a snapshot resets the counters
	}
	a, b := &before.member, &now.member
	writes, reads := minus(now.writes[:], before.writes[:]), minus(now.reads[:], before.reads[:])
	return Sample{
		Time: now.at.Round(SampleInterval).Unix(), Leader: now.leader,
		Writes: rate(a.Puts+a.Deletes, b.Puts+b.Deletes), Reads: rate(a.Reads, b.Reads),
		Slow:        rate(0, sum(writes[firstSlowBucket:])+sum(reads[firstSlowBucket:])),
		Entries:     rate(a.Applied, b.Applied),
		WatchEvents: rate(a.Watches.Delivered, b.Watches.Delivered),
		WriteP50:    quantile(writes, 1, 0.5), WriteP99: quantile(writes, 1, 0.99),
		ReadP99:     quantile(reads, 1, 0.99),
		SyncP99:     quantile(minus(now.syncs[:], before.syncs[:]), firstSyncMillis, 0.99),
		CPU:         round(100 * max(0, now.cpuSeconds-before.cpuSeconds) / seconds),
		MemoryBytes: now.memoryBytes, DatabaseBytes: b.SizeBytes, Keys: int64(b.Keys),
	}
}

// quantile interpolates a quantile in a histogram whose first bucket ends at first and whose bounds
// double. It returns 0 for an empty histogram, and the lower bound for the unbounded last bucket.
func quantile(counts []uint64, first, q float64) float32 {
	rank := q * float64(sum(counts))
	if rank == 0 {
		return 0
	}
	low, high := 0.0, first
	for _, n := range counts[:len(counts)-1] {
		if float64(n) >= rank {
			return round(low + (high-low)*rank/float64(n))
		}
		rank -= float64(n)
		low, high = high, 2*high
	}
	return round(low)
}

func minus(now, before []uint64) []uint64 {
	out := make([]uint64, len(now))
	for i := range now {
		out[i] = now[i] - before[i]
	}
	return out
}

func sum(counts []uint64) (total uint64) {
	for _, n := range counts {
		total += n
	}
	return total
}

// round keeps two decimals, so that the JSON encoding stays short.
func round(v float64) float32 { return float32(math.Round(v*100) / 100) }
