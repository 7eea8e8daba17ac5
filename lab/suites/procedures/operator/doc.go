// Package operator generates sequences of operators' mistakes from a seed, runs them on real
// processes of the store or of a program on package host, and checks the outcome with an oracle.
// If a copy of the data survives, the documented repair must then yield a healthy cluster.
//
// The generator, the oracle and the shrinker are deterministic, and do no I/O. TestSequences
// connects them to real processes, for which a seed fixes the steps but not the timing, and
// TestSimulatedMistakes to simulated ones. Both require Linux.
//
// The oracle never reports a violation because the machine is slow. Safety rules compare what
// members have returned, and liveness rules wait for a long time. A short wait only limits how long
// the product gets to misbehave before the next step. Two rules do depend on timing, so a sequence
// that breaks one of them on real processes runs again.
package operator
