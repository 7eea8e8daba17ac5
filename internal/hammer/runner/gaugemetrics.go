package runner

import (
	"bufio"
	"bytes"
	"io"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// totals holds the cumulative counters of a process.
type totals struct {
	at             time.Time
	cpu, machine   float64 // CPU seconds of the process and of the whole machine
	resident       float64 // bytes
	syncs, syncing float64 // number of syncs and their total seconds
	countsSyncs    bool    // the sync metric is present, even if it is 0
	logged         float64 // bytes written to the Raft log
	received, sent float64 // bytes
	leads          float64 // 1 if the member is the leader
	dbSize, quota  float64 // database size and quota in bytes
}

// restartedSince reports whether the process has restarted, which is the only way that a counter
// can decrease.
func (t totals) restartedSince(before totals) bool {
	return t.cpu < before.cpu || t.syncs < before.syncs || t.syncing < before.syncing ||
		t.received < before.received || t.sent < before.sent || t.logged < before.logged
}

// metricFilter requests only the metrics that parse reads. Servers that do not support the filter
// send all metrics.
var metricFilter = url.Values{"name[]": {
	"process_cpu_seconds_total", "process_resident_memory_bytes", "etcd_server_is_leader",
	"etcd_disk_wal_fsync_duration_seconds", "etcd_network_client_grpc_received_bytes_total",
	"etcd_network_peer_received_bytes_total", "etcd_network_client_grpc_sent_bytes_total",
	"etcd_network_peer_sent_bytes_total", "etcd_mvcc_db_total_size_in_bytes",
	"etcd_server_quota_backend_bytes", "etcd_disk_wal_write_bytes_total",
}}

// parse sums the required samples in Prometheus text format, across all labels. It needs only a few
// of the thousands of samples, and decoding all of them every second would load this machine. Other
// lines are ignored.
func parse(text io.Reader) (t totals) {
	sums := map[string]*float64{
		"process_cpu_seconds_total":                     &t.cpu,
		"process_resident_memory_bytes":                 &t.resident,
		"etcd_server_is_leader":                         &t.leads,
		"etcd_disk_wal_fsync_duration_seconds_count":    &t.syncs,
		"etcd_disk_wal_fsync_duration_seconds_sum":      &t.syncing,
		"etcd_disk_wal_write_bytes_total":               &t.logged,
		"etcd_network_client_grpc_received_bytes_total": &t.received,
		"etcd_network_peer_received_bytes_total":        &t.received,
		"etcd_network_client_grpc_sent_bytes_total":     &t.sent,
		"etcd_network_peer_sent_bytes_total":            &t.sent,
		"etcd_mvcc_db_total_size_in_bytes":              &t.dbSize,
		"etcd_server_quota_backend_bytes":               &t.quota,
	}
	lines := bufio.NewReader(text)
	for {
		line, err := lines.ReadSlice('\n')
		if len(line) > 0 && line[0] != '#' {
			name := line[:max(0, bytes.IndexAny(line, "{ "))]
			if sum := sums[string(name)]; sum != nil {
				_, value, _ := strings.Cut(string(line[bytes.LastIndexByte(line, '}')+1:]), " ")
				n, _ := strconv.ParseFloat(strings.TrimSpace(value), 64)
				*sum += n
				t.countsSyncs = t.countsSyncs || sum == &t.syncs
			}
		}
		if err != nil && err != bufio.ErrBufferFull {
			return t
		}
	}
}
