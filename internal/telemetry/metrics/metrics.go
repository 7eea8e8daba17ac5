package metrics

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/replica/group"
)

// Config configures Metrics.
type Config struct {
	// Version is Kvorum's release, and Commit is the revision from which it was built.
	Version, Commit string
	// Features are the feature gates.
	Features []Feature
	// Extensive adds a latency histogram for every RPC method, at a small cost per call.
	Extensive bool
	// Shared omits the metrics of the process, which also serves other tenants.
	Shared bool
}

// Feature is a feature gate with etcd's labels.
type Feature struct {
	Name, Stage string
	Enabled     bool
}

// Metrics holds the metrics of one member. Its methods are safe for concurrent use.
type Metrics struct {
	cfg Config
	// registry holds the metrics kept by the Prometheus client library. The others are separate so
	// that they are gathered only on request.
	registry, goRuntime, process, handling *prometheus.Registry
	rpcs                                   *rpcs
	member                                 atomic.Pointer[memberCollector] // nil before Watch

	// clusters is nil before WatchClusters.
	clusters atomic.Pointer[func() map[string]*clusterspb.LogicalMember]

	health healthCache

	work *work
	sync prometheus.Histogram
	// syncTimes holds the same durations as sync in finer buckets, for the history.
	syncTimes *histogram
	history   history
	// leaseTTLs records the TTLs of granted leases. hashes and snapshots record durations.
	leaseTTLs, hashes, snapshots prometheus.Histogram
	roundTrips                   *prometheus.HistogramVec
	checks                       *prometheus.GaugeVec
	checkCounts                  *prometheus.CounterVec
	slowApplies                  atomic.Uint64
	// healthy and unhealthy count the results of /health.
	healthy, unhealthy atomic.Uint64

	leaders atomic.Uint64 // leader changes seen
	stop    chan struct{}
	once    sync.Once
	wait    sync.WaitGroup
}

// slowApply is the threshold of a slow apply, the default of etcd's --warning-apply-duration.
const slowApply = 100 * time.Millisecond

// New returns a Metrics. Call Watch once the member is open.
func New(cfg Config) *Metrics {
	m := &Metrics{
		cfg: cfg, registry: prometheus.NewRegistry(), goRuntime: prometheus.NewRegistry(),
		process: prometheus.NewRegistry(), handling: prometheus.NewRegistry(),
		stop: make(chan struct{}),
	}
	m.sync = newPromHistogram("etcd_disk_wal_fsync_duration_seconds",
		"Latency of Raft log fsyncs.",
		prometheus.ExponentialBuckets(0.001, 2, 14))
	m.syncTimes = newHistogram(time.Millisecond, firstSyncMillis, syncBuckets-1)
	m.work = newWork()
	m.leaseTTLs = newPromHistogram("etcd_debugging_lease_ttl_total",
		"TTLs of granted leases, in seconds.", prometheus.ExponentialBuckets(1, 2, 24))
	m.hashes = newPromHistogram("etcd_mvcc_hash_rev_duration_seconds",
		"Time taken to hash the keys at a revision.",
		prometheus.ExponentialBuckets(0.01, 2, 15))
	m.snapshots = newPromHistogram("etcd_disk_backend_snapshot_duration_seconds",
		"Time taken to stream a snapshot to a client.", prometheus.ExponentialBuckets(0.01, 2, 17))
	m.roundTrips = prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name:    "etcd_network_peer_round_trip_time_seconds",
		Help:    "Round-trip time to the peer.",
		Buckets: prometheus.ExponentialBuckets(0.0001, 2, 16),
	}, []string{"To"})
	m.checks = prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "etcd_server_healthcheck",
		Help: "Last result of each /livez and /readyz check: 1 for success, 0 for failure.",
	}, []string{"type", "name"})
	m.checkCounts = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "etcd_server_healthchecks_total",
		Help: "Number of /livez and /readyz checks, by result.",
	}, []string{"type", "name", "status"})
	m.rpcs = newRPCs()
	m.goRuntime.MustRegister(collectors.NewGoCollector())
	m.process.MustRegister(collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	m.registry.MustRegister(m.sync, m.work.refused, m.roundTrips, m.checks, m.checkCounts,
		m.leaseTTLs, m.hashes, m.snapshots)
	for _, s := range []transfers{m.work.sent, m.work.received} {
		m.registry.MustRegister(s.took, s.succeeded, s.failed)
	}
	return m
}

func newPromHistogram(name, help string, buckets []float64) prometheus.Histogram {
	return prometheus.NewHistogram(prometheus.HistogramOpts{
		Name: name, Help: help, Buckets: buckets,
	})
}

// Watch adds the metrics that are read from a member at scrape time.
func (m *Metrics) Watch(server *member.Server) {
	m.member.Store(&memberCollector{
		metrics: m, member: server, id: server.Local.ID().String(), goVersion: runtime.Version(),
	})
	m.wait.Go(func() { m.runLeaders(server) })
}

// Close stops the goroutines of Watch and RecordHistory. The metrics remain available.
func (m *Metrics) Close() {
	m.once.Do(func() { close(m.stop) })
	m.wait.Wait()
}

// runLeaders counts leader changes.
func (m *Metrics) runLeaders(server *member.Server) {
	var last group.MemberID
	for {
		leader, changed := server.Local.LeaderChanged()
		if leader != 0 && leader != last {
			m.leaders.Add(1)
			last = leader
		}
		select {
		case <-changed:
		case <-server.Done():
			return
		case <-m.stop:
			return
		}
	}
}

// LogSynced implements local.Observer.
func (m *Metrics) LogSynced(took time.Duration) {
	m.sync.Observe(took.Seconds())
	m.syncTimes.observe(took, 1)
}

// Applied implements local.Observer.
func (m *Metrics) Applied(_ int, took time.Duration) {
	m.work.commit.observe(took, 1)
	if took > slowApply {
		m.slowApplies.Add(1)
	}
}

// RoundTrip implements local.Observer.
func (m *Metrics) RoundTrip(to group.MemberID, took time.Duration) {
	m.roundTrips.WithLabelValues(to.String()).Observe(took.Seconds())
}

// LeaseGranted implements local.Observer.
func (m *Metrics) LeaseGranted(ttl time.Duration) { m.leaseTTLs.Observe(ttl.Seconds()) }

// Hashed implements local.Observer.
func (m *Metrics) Hashed(took time.Duration) { m.hashes.Observe(took.Seconds()) }

// SnapshotSent implements local.Observer.
func (m *Metrics) SnapshotSent(took time.Duration) { m.snapshots.Observe(took.Seconds()) }

// Health counts a result of /health.
func (m *Metrics) Health(ok bool) {
	if ok {
		m.healthy.Add(1)
		return
	}
	m.unhealthy.Add(1)
}

// Check counts the result of one named check of /livez or /readyz.
func (m *Metrics) Check(kind, name string, ok bool) {
	status, value := "error", 0.0
	if ok {
		status, value = "success", 1
	}
	m.checks.WithLabelValues(kind, name).Set(value)
	m.checkCounts.WithLabelValues(kind, name, status).Inc()
}
