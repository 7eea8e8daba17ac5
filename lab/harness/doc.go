// Package harness holds what the suites of this module share: the programs and releases, one
// [Cluster] with its clients and commands, and waiting for conditions. Processes are
// managed by package procs. The benchmarks and the fault lab use [Configure], which needs no test.
//
// Everything that a function starts for a test is stopped in that test's cleanup, before a
// t.TempDir that was created earlier is removed. A suite keeps only its own faults and checks.
package harness
