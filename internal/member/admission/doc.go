// Package admission decides whether a client's request may run now.
//
// A process has one Controller, which owns its memory, connections, streams and watchers. Each
// member, of the root or of a logical cluster, uses it through a Cluster. Everything is charged to
// a Principal, and every request passes the checks in checks.go in order. The rules are:
//
//  1. Nothing waits while nothing is short. A shortage is measured at the resource, and never
//     inferred from a client's latency.
//  2. A request waits before it is rejected. Only a configured limit, exhausted memory or the
//     request's own deadline rejects it.
//  3. A lone client can use all of a resource, and the one that uses the most is limited first.
//  4. The member's own requests pass no check and are charged to no client.
//
// Admission is local to a process. The storage quota and the quotas by prefix raise alarms or
// depend on replicated state, and belong to the store. docs/internals/decisions/0031-admission.md
// has the rationale.
//
// # Goroutines
//
// Every member calls Cluster.Run. One of those calls at a time runs these for the whole process:
//
//	runSampler    measures the memory four times a second, and adjusts the limits and caches
//	runScheduler  measures the CPU and starts queued requests; sleeps unless a cluster is busy
//
// An embedded member with a budget also has its own runMeter.
//
// The lock order is Controller.membersMu, Cluster.mu, Controller.mu.
package admission
