// Package health decides what is wrong with a cluster, and whether a machine may stop. It performs
// no I/O, reads no clock and starts no goroutine.
//
//	components --Observation--> Member --> Store --> Facts --Assess--> Report of Findings
//	                                                       --CanStop-> reasons against a stop
//
// A store is one replicated database: the root cluster or a logical cluster. "kvorum status", the
// list of logical clusters, the console, the probes and the metrics gather facts and render
// findings. None of them has conditions of its own.
//
// Three questions are kept apart. A store is serving if it has a quorum. It needs attention if it
// has a finding. A machine is safe to stop if the other machines keep every store serving. A full
// quota therefore needs attention, but does not block an upgrade.
//
// To add a finding, add its code and row to table.go, and return an Observation from the component
// that detects the condition. Only a condition that involves several members needs a rule in
// assess.go. "make generate" regenerates docs/reference/health.md. TestEveryCodeIsTested fails
// until a test causes the condition and follows its remedy.
package health
