// Package metrics exports a member's Prometheus metrics. It uses etcd's names where the meaning is
// the same, and the prefix kvorum_ otherwise.
//
// Each Metrics has its own registry, so several members can run in one process. Frequent events are
// counted with atomics as they happen (RPCs, message sizes, disk latency). Everything else is read
// at scrape time and adds no cost to requests. docs/reference/metrics.md lists the exported names
// and the etcd metrics that are omitted; a test checks it against what is served.
//
// Watch starts runLeaders, which counts leader changes. RecordHistory starts runHistory, which
// keeps an hour of samples for the console's charts. Both run until the member stops or
// Close is called.
package metrics
