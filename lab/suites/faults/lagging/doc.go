// Package lagging measures put latency while a snapshot is sent to a member that has fallen too far
// behind.
//
// It runs three voters and two learners. One learner is killed while the voters write more entries
// than they retain in the log. When it restarts, the leader sends it a snapshot. Puts are sent at a
// fixed rate throughout, and each is timed from its scheduled start to avoid coordinated omission.
// The two learners run alternately:
//
//	│ snapshot transfer │ other learner │ snapshot transfer │ ... │ installing, catching up │
//
// This keeps the number of running members the same with and without a transfer. The members and
// the load share the CPUs and the disk, so only pausing the receiver would give its share to the
// puts. The absolute latencies depend on the machine; compare only the ratios within one run.
//
//	go test . -v -timeout 30m -args -data=2048 -phase=10s
package lagging
