// Package raftdemo makes the measurements of raft-demo's thesis again, with the programs
// of examples/raftdemo: how fast a store is with nobody, itself or a logger writing its
// commands down, alone and beside others; whether one logger keeps up with many groups;
// how long it takes to get the commands back.
//
// A [Bench] starts the programs as processes, puts load on them, and ends them. They end
// with this process, however that ends. An [Experiment] is what came of it: a table and a
// picture.
package raftdemo
