// Package devcluster implements "kvorum up", which runs a development cluster as processes on the
// local machine. The cluster is recorded in a directory, so the next run restarts it with the same
// names, ports and data. Commands from another terminal stop, start, add and remove individual
// members through a control socket, and cut the links between them. Package agent connects each
// member to that socket, through which kvorum up narrates its Raft events.
//
// Package procs manages the processes. This package determines the members and their flags, probes
// them for readiness, and prints their logs.
//
// There is one goroutine per running member, one that accepts connections on the control socket,
// and one per request or agent. [Cluster.Close] waits for all of them. Actions are serialized.
package devcluster
