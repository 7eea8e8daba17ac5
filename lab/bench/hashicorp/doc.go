// Command hashicorp benchmarks a replicated counter on Kvorum's package host and on hashicorp/raft
// with its bolt store. Both use default settings, sync every write, and run as three local
// processes, with the load generated inside the leader.
//
//	cd lab/bench/hashicorp && go run . -duration 10s
//
// The members are child processes that use a temporary directory and are stopped on exit.
package main
