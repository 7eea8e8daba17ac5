// Package raftdemo repeats the experiments of the raft-demo thesis with the programs in
// examples/raftdemo. It measures a store's throughput with no command log, an application log or a
// logger, alone and alongside other stores; whether one logger keeps up with many groups; and how
// long recovery takes.
//
// A [Bench] starts the programs as child processes, loads them and stops them. They also exit if
// this process dies. An [Experiment] holds the resulting table and chart.
package raftdemo
