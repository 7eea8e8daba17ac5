// Command bench compares the performance of Kvorum and etcd.
//
// It builds both from source with the same Go version, starts three members of each on this
// machine, and drives them in alternating runs (generator.go and package rpc).
//
// "bench production" measures the published comparison: latency with network and disk delays
// (package delay), memory under steady workloads, and throughput at saturation. production.go lists
// its parts. Without that argument, the command runs the extended benchmarks. They include a stub
// that responds immediately and stores nothing, which shows the limit imposed by grpc-go. With
// --growth, it plots how the cost of a request scales instead.
//
// It stops every process that it starts. Apart from its results, it writes only to bench/.build and
// to a temporary directory that it removes on exit.
//
// The servers run with default settings, so every write is synced to disk before it is
// acknowledged. The command reads /proc and runs only on Linux.
package main
