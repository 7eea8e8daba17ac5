package metrics

import (
	"time"

	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/internal/util/fdlimit"
)

// memberCollector reads a member's statistics at scrape time.
type memberCollector struct {
	metrics       *Metrics
	member        *member.Server
	id, goVersion string
}

func (c *memberCollector) collect(s sender) {
	n := c.member.Monitor.Meter.Measure()
	c.collectServer(s, n)
	c.collectStore(s, n)
	c.collectPeers(s, n)
	collectArchive(s, n.Archive)
	collectWitness(s, n.Witness)
	c.collectTenants(s)
	if s.wantsSome(expiryMetric) {
		for port, all := range c.member.Monitor.Inspector.Machine.Expiries {
			s.expiries(port, all.Earliest(time.Now()))
		}
	}
	s.gauge("kvorum_build_info", "Kvorum version and build information. The value is always 1.", 1,
		"version", c.metrics.cfg.Version,
		"commit", c.metrics.cfg.Commit, "go_version", c.goVersion)
	if !c.metrics.cfg.Shared {
		c.collectMemory(s)
		collectFiles(s)
	}
}

func (c *memberCollector) collectServer(s sender, n monitor.Measurements) {
	s.gauge("etcd_server_has_leader", "1 if this member knows a leader, 0 otherwise.",
		boolValue(n.HasLeader))
	s.gauge("etcd_server_is_leader", "1 if this member is the leader, 0 otherwise.",
		boolValue(n.IsLeader))
	s.gauge("etcd_server_is_learner",
		"1 if this member is a learner that requires manual promotion, 0 otherwise.",
		boolValue(n.IsLearner))
	s.counter("etcd_server_leader_changes_seen_total", "Number of leader changes seen.",
		c.metrics.leaders.Load())
	s.gauge("etcd_server_proposals_committed_total", "Index of the last committed Raft entry.",
		float64(n.Committed))
	s.gauge("etcd_server_proposals_applied_total",
		"Index of the last Raft entry applied on this member.",
		float64(n.Applied))
	s.gauge("etcd_server_proposals_pending", "Number of requests waiting to be proposed.",
		float64(n.Pending))
	s.counter("etcd_server_proposals_failed_total",
		"Number of proposals that failed without a result.", n.Failed)
	s.counter("etcd_server_slow_apply_total",
		"Number of entry batches that took longer than 100 ms to apply.",
		c.metrics.slowApplies.Load())
	s.counter("etcd_server_health_success", "Number of successful /health checks.",
		c.metrics.healthy.Load())
	s.counter("etcd_server_health_failures", "Number of failed /health checks.",
		c.metrics.unhealthy.Load())
	s.gauge("etcd_server_id", "Member ID, in the server_id label. The value is always 1.", 1,
		"server_id", c.id)
	s.gauge("etcd_server_version",
		"Supported etcd API version, in the server_version label. The value is always 1.", 1,
		"server_version", local.APIVersion)
	s.gauge("etcd_server_go_version",
		"Go version of the build, in the server_go_version label. The value is always 1.", 1,
		"server_go_version", c.goVersion)
	if n.ClusterVersion != "" {
		s.gauge("etcd_cluster_version", "etcd API version that all members support, in the "+
			"cluster_version label. The value is always 1.",
			1, "cluster_version", clusterMinor(n.ClusterVersion))
	}
	s.quotas(&n)
	s.resources(n.Resources)
	s.autopilot(&n)
	s.gauge("kvorum_history_conflicts", "Number of peers whose data has another history.",
		float64(n.HistoryConflicts))
	s.gauge("kvorum_feature_level", "Feature level of the cluster.", float64(n.FeatureLevel))
	if n.MigrationPhase != "" {
		s.gauge("kvorum_migration_phase", "Phase of the migration from etcd, in the phase label. "+
			"The value is always 1.", 1, "phase", n.MigrationPhase)
	}
	s.gauge("etcd_server_quota_backend_bytes", "Quota on the logical database size, in bytes.",
		float64(n.QuotaBytes))
	s.counter("etcd_server_slow_read_indexes_total",
		"Number of linearizable reads that waited longer than 500 ms for a quorum.", n.SlowReads)
	s.counter("etcd_server_read_indexes_failed_total",
		"Number of linearizable reads that failed to reach a quorum.", n.FailedReads)
	s.gauge("etcd_debugging_auth_revision", "Current revision of the users and roles.",
		float64(n.AuthRevision))
	for _, f := range c.metrics.cfg.Features {
		s.gauge("etcd_server_feature_enabled", "1 if the feature gate is enabled, 0 otherwise.",
			boolValue(f.Enabled),
			"name", f.Name, "stage", f.Stage)
	}
	for _, a := range n.Alarms {
		s.gauge("etcd_debugging_server_alarms", "1 for each active alarm.", 1, "server_id",
			a.Member.String(), "alarm_type", a.Kind)
	}
}

func (c *memberCollector) collectStore(s sender, n monitor.Measurements) {
	s.gauge("etcd_mvcc_db_total_size_in_bytes",
		"Logical database size in bytes, as counted by the quota.", float64(n.SizeBytes))
	s.gauge("etcd_mvcc_db_total_size_in_use_in_bytes",
		"Logical database size in bytes. "+
			"Equal to the total size, because there is no fragmentation.", float64(n.SizeBytes))
	s.counter("etcd_mvcc_put_total", "Number of puts applied on this member.", n.Puts)
	s.counter("etcd_mvcc_delete_total", "Number of deletes applied on this member.", n.Deletes)
	s.counter("etcd_mvcc_range_total", "Number of ranges served by this member.", n.Ranges)
	s.counter("etcd_mvcc_txn_total", "Number of transactions received by this member.", n.Txns)
	s.gauge("etcd_debugging_mvcc_keys_total", "Current number of keys.", float64(n.Keys))
	s.gauge("etcd_debugging_mvcc_current_revision", "Current revision of the store.",
		float64(n.Revision))
	s.gauge("etcd_debugging_mvcc_compact_revision",
		"Revision of the last compaction.", float64(n.CompactRevision))
	s.gauge("etcd_debugging_mvcc_total_put_size_in_bytes",
		"Total size of the keys and values written by puts, in bytes.", float64(n.PutBytes))
	s.gauge("etcd_debugging_mvcc_watch_stream_total", "Number of open watch streams.",
		float64(n.Watches.Streams))
	s.gauge("etcd_debugging_mvcc_watcher_total", "Number of watchers.", float64(n.Watches.Watchers))
	s.gauge("etcd_debugging_mvcc_slow_watcher_total",
		"Number of watchers that are behind and catching up from the store.",
		float64(n.Watches.Slow))
	s.counter("etcd_debugging_mvcc_events_total", "Number of events sent to watchers.",
		n.Watches.Delivered)
	s.counter("etcd_debugging_lease_granted_total", "Number of leases granted.", n.LeasesGranted)
	s.counter("etcd_debugging_lease_revoked_total", "Number of leases revoked or expired.",
		n.LeasesRevoked)
	s.counter("etcd_debugging_lease_renewed_total",
		"Number of lease renewals handled by this member as the leader.", n.LeasesRenewed)
	s.counter("etcd_debugging_server_lease_expired_total",
		"Number of leases expired by this member as the leader.", n.LeasesExpired)
	s.gauge("kvorum_force_new_cluster",
		"1 if this member is running with --force-new-cluster, "+
			"which should be removed after recovery.", boolValue(n.Forced))
	s.counter("etcd_debugging_mvcc_db_compaction_keys_total",
		"Number of key revisions removed by compaction.", n.Pruned)
	s.gauge("etcd_debugging_mvcc_pending_events_total",
		"Number of revisions not yet sent to slow watchers, summed over the watchers.",
		float64(n.Watches.Pending))
	s.gauge("etcd_mvcc_db_open_read_transactions", "Number of store reads in progress.",
		float64(n.Readers))
	s.gauge("etcd_server_snapshot_apply_in_progress_total",
		"1 while a snapshot from the leader is being installed, 0 otherwise.",
		boolValue(n.Installing))
	s.gauge("etcd_disk_wal_write_bytes_total", "Number of bytes written to the Raft log.",
		float64(n.LogWrittenBytes))
	s.gauge("kvorum_leases", "Current number of leases.", float64(n.Leases))
	s.gauge("kvorum_store_physical_bytes",
		"Size of the database on disk and in write buffers, in bytes.", float64(n.PhysicalBytes))
	s.gauge("kvorum_log_bytes", "Size of the Raft log on disk, in bytes.", float64(n.LogBytes))
}

func (c *memberCollector) collectPeers(s sender, n monitor.Measurements) {
	const known, knownHelp = "etcd_network_known_peers",
		"1 for each known member, including this one."
	s.gauge(known, knownHelp, 1, "Local", c.id, "Remote", c.id)
	for _, p := range n.Peers {
		id := p.ID.String()
		s.gauge(known, knownHelp, 1, "Local", c.id, "Remote", id)
		s.gauge("etcd_network_active_peers", "1 if the peer is connected, 0 otherwise.",
			boolValue(p.Active()), "Local", c.id, "Remote", id)
		s.counter("etcd_network_peer_sent_bytes_total", "Number of message bytes sent to the peer.",
			p.SentBytes, "To", id)
		s.counter("etcd_network_peer_received_bytes_total",
			"Number of message bytes received from the peer.", p.ReceivedBytes, "From", id)
		s.counter("etcd_network_peer_sent_failures_total",
			"Number of messages to the peer that this member dropped.", p.Dropped, "To", id)
		s.counter("etcd_network_disconnected_peers_total",
			"Number of times the connection to the peer was lost.", p.Disconnects, "Local", c.id,
			"Remote", id)
		s.gauge("etcd_network_snapshot_send_inflights_total",
			"1 while a snapshot is being sent to the peer, 0 otherwise.", boolValue(p.SendingState),
			"To", id)
		s.gauge("etcd_network_snapshot_receive_inflights_total",
			"1 while a snapshot is being received from the peer, 0 otherwise.",
			boolValue(n.ReceivingFrom == p.ID), "From", id)
	}
}

// collectArchive emits the continuous backup metrics, if an archive is configured.
func collectArchive(s sender, a *monitor.BackupStatus) {
	if a == nil {
		return
	}
	s.gauge("kvorum_archive_writes", "1 if this member writes the backup archive, 0 otherwise.",
		boolValue(a.Recording))
	s.gauge("kvorum_archive_lag_seconds",
		"Age of the oldest change that is not yet in the backup archive, in seconds.",
		a.Lag.Seconds())
	to, tried := a.Latest().Time, a.Tried.On
	s.gauge("kvorum_archive_restorable",
		"1 if the backup archive has a restorable point, 0 otherwise.",
		boolValue(!to.IsZero()))
	if tried.IsZero() {
		tried = a.Untried
	}
	for _, t := range []struct {
		name, help string
		at         time.Time
	}{
		{"kvorum_archive_age_seconds",
			"Age of the latest restorable point in the backup archive, in seconds.", to},
		{"kvorum_archive_tried_age_seconds",
			"Seconds since the last successful restore test or, if there was none, since the " +
				"archive became restorable. Reported by the member that writes the archive.",
			tried},
	} {
		if !t.at.IsZero() {
			s.gauge(t.name, t.help, max(0, time.Since(t.at).Seconds()))
		}
	}
}

// collectFiles emits the file descriptor metrics on systems that have /proc.
func collectFiles(s sender) {
	if !s.wants("os_fd_used") && !s.wants("os_fd_limit") {
		return
	}
	used, ok := fdlimit.Used()
	if !ok {
		return
	}
	s.gauge("os_fd_used", "Number of open file descriptors.", float64(used))
	if limit, ok := fdlimit.Limit(); ok {
		s.gauge("os_fd_limit", "Maximum number of open file descriptors.", float64(limit))
	}
}

// clusterMinor truncates a version to MAJOR.MINOR, as in etcd's cluster_version label.
func clusterMinor(version string) string {
	for i, dots := 0, 0; i < len(version); i++ {
		if version[i] == '.' {
			if dots++; dots == 2 {
				return version[:i]
			}
		}
	}
	return version
}

func boolValue(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
