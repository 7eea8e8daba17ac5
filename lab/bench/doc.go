// Command bench compares the performance of Kvorum and etcd.
//
// It builds both from source with the same Go version, starts three members of each on this
// machine, and drives them in alternating runs with package hammer (generator.go).
//
// "bench headline" measures the figures of the README and the performance page (headline.go), and
// generates their text (pages.go).
//
// "bench production" measures the full comparison: latency with network and disk delays (package
// faults), memory under steady workloads, and throughput at saturation. production.go lists its
// parts. Each part records lines (results.go), which tables.go renders. "bench raftdemo" runs
// the experiments of package raftdemo.
//
// The part "search" looks for the requests at which Kvorum compares worst (package search). The
// part "interfaces" times the commands, the HTTP APIs and the Go client (interfaces.txt).
//
// It stops every process that it starts. Apart from its results, it writes only to lab/bench/.build
// and to a temporary directory that it removes on exit.
//
// The servers run with default settings, so every write is synced to disk before it is
// acknowledged. The command reads /proc and runs only on Linux.
package main
