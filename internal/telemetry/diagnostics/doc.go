// Package diagnostics keeps a member's recent history in memory, for troubleshooting after the
// fact: slow requests and what they waited for, slow or infrequent operations, the cost of each
// watch stream, leader changes and peer outages. It also maps times to revisions, so that keys can
// be viewed as of a given time. The busiest clients and prefixes are in package cluster/traffic.
//
// A Recorder sits between a member and its Observer and forwards every call. Its memory use is
// bounded: it keeps the last maxEvents events of each kind and the last maxRequests slow requests.
// The data never affects the member's behavior and is lost when the process exits. Slow requests
// are also logged; see package api/etcd.
//
// Follow starts two goroutines, runLeaderWatch and runPeerWatch. They exit on Close or when the
// member stops.
package diagnostics
