package metrics

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// work holds the metrics of a member's background work.
type work struct {
	// commit times batches of entries. write times Raft log writes, excluding fsync.
	commit, write *histogram
	rare          [local.WorkKinds]*histogram

	// prune times one compaction step on disk, unindex one step in the index, and compaction a
	// whole compaction.
	prune, unindex, compaction *histogram
	lastCompaction             atomic.Int64 // Unix time, or 0 if there was none

	promoted atomic.Uint64
	refused  *prometheus.CounterVec

	sent, received transfers
}

// transfers holds the metrics of snapshot transfers to or from peers.
type transfers struct {
	took              *prometheus.HistogramVec
	succeeded, failed *prometheus.CounterVec
}

func newTransfers(word, label string) transfers {
	prefix, labels := "etcd_network_snapshot_"+word+"_", []string{label}
	return transfers{
		took: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    prefix + "total_duration_seconds",
			Help:    "Duration of snapshot transfers between members.",
			Buckets: prometheus.ExponentialBuckets(0.1, 2, 10),
		}, labels),
		succeeded: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: prefix + "success",
			Help: "Number of successful snapshot transfers between members.",
		}, labels),
		failed: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: prefix + "failures", Help: "Number of failed snapshot transfers between members.",
		}, labels),
	}
}

func (s transfers) record(id group.MemberID, took time.Duration, err error) {
	if err != nil {
		s.failed.WithLabelValues(id.String()).Inc()
		return
	}
	s.succeeded.WithLabelValues(id.String()).Inc()
	s.took.WithLabelValues(id.String()).Observe(took.Seconds())
}

// StateSent implements local.Observer.
func (m *Metrics) StateSent(to group.MemberID, took time.Duration, err error) {
	m.work.sent.record(to, took, err)
}

// StateReceived implements local.Observer.
func (m *Metrics) StateReceived(from group.MemberID, took time.Duration, err error) {
	m.work.received.record(from, took, err)
}

func newWork() *work {
	w := &work{
		commit: seconds(), write: seconds(),
		prune:      newHistogram(time.Millisecond, 1, 13),
		unindex:    newHistogram(time.Millisecond, 0.5, 14),
		compaction: newHistogram(time.Millisecond, 100, 14),
		refused: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "etcd_server_learner_promote_failures",
			Help: "Number of failed learner promotions, by reason.",
		}, []string{"Reason"}),
		sent: newTransfers("send", "To"), received: newTransfers("receive", "From"),
	}
	for kind := range w.rare {
		w.rare[kind] = seconds()
	}
	w.rare[local.ReceiveState] = newHistogram(time.Second, 0.1, 10)
	w.rare[local.HashAll] = newHistogram(time.Second, 0.01, 15)
	w.rare[local.Defragmentation] = newHistogram(time.Second, 0.1, 13)
	return w
}

// LogWritten implements local.Observer.
func (m *Metrics) LogWritten(took time.Duration) {
	m.work.write.observe(took, raftlog.WritesMeasured)
}

// Took implements local.Observer.
func (m *Metrics) Took(w local.Work, took time.Duration) { m.work.rare[w].observe(took, 1) }

// Pruned implements local.Observer.
func (m *Metrics) Pruned(p store.PruneStep) {
	pieces := m.work.prune
	if p.Revisions > 0 {
		pieces = m.work.unindex
	}
	pieces.observe(p.Took, 1)
	if p.Compaction > 0 {
		m.work.compaction.observe(p.Compaction, 1)
		m.work.lastCompaction.Store(time.Now().Unix())
	}
}

// promotionErrors are the errors whose texts are used as values of the Reason label.
var promotionErrors = []error{
	membership.ErrLearnerNotReady, membership.ErrNotEnoughStarted, store.ErrMemberNotLearner,
	store.ErrMemberNotFound,
}

// Promoted implements local.Observer.
func (m *Metrics) Promoted(err error) {
	if err == nil {
		m.work.promoted.Add(1)
		return
	}
	reason := "other"
	for _, known := range promotionErrors {
		if errors.Is(err, known) {
			reason = known.Error()
		}
	}
	m.work.refused.WithLabelValues(reason).Inc()
}

func (w *work) collect(s sender) {
	s.histogram("etcd_disk_backend_commit_duration_seconds",
		"Time taken to write a batch of entries to the database.", w.commit)
	s.histogram("etcd_debugging_disk_backend_commit_write_duration_seconds",
		"Time taken to write a batch of entries to the database. Equal to the commit duration.",
		w.commit)
	s.histogram("etcd_server_apply_duration_seconds",
		"Time taken to apply a batch of entries.", w.commit, "version", "v3", "op", "Batch",
		"success", "true")
	s.histogram("etcd_disk_wal_write_duration_seconds",
		"Latency of Raft log writes, excluding fsync.", w.write)

	flush, install := w.rare[local.FlushState], w.rare[local.InstallState]
	s.histogram("etcd_debugging_snap_save_total_duration_seconds",
		"Time taken to flush the database so that the Raft log can be truncated.", flush)
	s.histogram("etcd_snap_fsync_duration_seconds",
		"Time taken to flush the database. Equal to the snapshot save duration.", flush)
	s.histogram("etcd_snap_db_save_total_duration_seconds",
		"Time taken to receive a snapshot from the leader.", w.rare[local.ReceiveState])
	s.histogram("etcd_snap_db_fsync_duration_seconds",
		"Time taken to install a received snapshot durably.", install)
	s.histogram("etcd_mvcc_hash_duration_seconds", "Latency of the Hash RPC.",
		w.rare[local.HashAll])
	s.histogram("etcd_disk_backend_defrag_duration_seconds",
		"Latency of the Defragment RPC.", w.rare[local.Defragmentation])

	s.histogram("etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
		"Time taken to remove all data discarded by a compaction.", w.compaction)
	s.histogram("etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds",
		"Duration of one compaction step on disk. It does not block requests.", w.prune)
	s.histogram("etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds",
		"Duration of one compaction step in the index. It blocks writes.", w.unindex)
	s.gauge("etcd_debugging_mvcc_db_compaction_last",
		"Unix time at which the last compaction completed, or 0 if there was none since startup.",
		float64(w.lastCompaction.Load()))
	s.counter("etcd_server_learner_promote_successes", "Number of successful learner promotions.",
		w.promoted.Load())

	for name, help := range map[string]string{
		"etcd_debugging_disk_backend_commit_rebalance_duration_seconds": "Always empty: Kvorum does not use bbolt.",
		"etcd_debugging_disk_backend_commit_spill_duration_seconds":     "Always empty: Kvorum does not use bbolt.",
		"etcd_debugging_snap_save_marshalling_duration_seconds":         "Always empty: snapshots are not marshaled.",
	} {
		s.histogram(name, help, emptyHistogram)
	}
	for name, help := range map[string]string{
		"etcd_disk_defrag_inflight":                 "Always 0: defragmentation does not block.",
		"etcd_debugging_store_watchers":             "Always 0: Kvorum has no etcd v2 store.",
		"etcd_grpc_proxy_cache_hits_total":          "Always 0: Kvorum has no gRPC proxy.",
		"etcd_grpc_proxy_cache_keys_total":          "Always 0: Kvorum has no gRPC proxy.",
		"etcd_grpc_proxy_cache_misses_total":        "Always 0: Kvorum has no gRPC proxy.",
		"etcd_grpc_proxy_watchers_coalescing_total": "Always 0: Kvorum has no gRPC proxy.",
	} {
		s.gauge(name, help, 0)
	}
	for name, help := range map[string]string{
		"etcd_debugging_store_expires_total":        "Always 0: Kvorum has no etcd v2 store.",
		"etcd_debugging_store_watch_requests_total": "Always 0: Kvorum has no etcd v2 store.",
		"etcd_grpc_proxy_events_coalescing_total":   "Always 0: Kvorum has no gRPC proxy.",
		"etcd_server_heartbeat_send_failures_total": "Always 0: heartbeats do not wait for the disk.",
	} {
		s.counter(name, help, 0)
	}
}

// emptyHistogram backs the etcd histograms that have no equivalent in Kvorum.
var emptyHistogram = seconds()
