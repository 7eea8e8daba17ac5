// Package robustness runs etcd's robustness tests against Kvorum, on Linux.
//
// The traffic, the model and the validation come unchanged from etcd's published module
// go.etcd.io/etcd/tests/v3. They check that the history is linearizable, that reads of past
// revisions are correct, that watches keep their guarantees, and that the members' hashes match.
//
// This package supplies what is specific to the server:
//
//   - Clusters and faults. Kvorum has no failpoints, so a run kills, pauses, partitions or replaces
//     members, or cuts the power of their disks. Partitions and power cuts require root.
//   - The persisted requests, which the validation reads from etcd's WAL. They are taken from the
//     members' Raft logs and written to a WAL, which etcd's own parser reads.
//
// A run starts a cluster and the traffic, injects one fault, waits until every member serves
// requests again, and validates the history. If the linearizability checker times out, the run has
// no verdict and is repeated. A failed run keeps its data directories, logs and client reports.
//
//	go test . -v                              # every scenario once
//	go test . -v -args -runs=100 -seed=7      # the scenarios in turn, with seeds 7 to 106
//	go test . -v -run 'Robustness/witness'    # selected scenarios
//
// The seed selects the traffic profile and the affected member. It does not determine the requests
// or their timing, so a failure may need several runs to reproduce.
package robustness
