// Package mutants checks that the tests find bugs. A mutant is a deliberate bug: a few patches of
// the source, and the checks that must each catch it. "kvorum-lab mutants" is the command line.
//
// The source is never modified, and has no hooks. The go command receives patched copies of the
// files through -overlay. All mutants share one build, and an environment variable selects one of
// them when a program starts, so a mutant costs only the time of its checks.
//
// A check that fails is repeated without the mutant, and must then pass. Otherwise, it has found
// something else.
//
// # The list
//
// The mutants are in the files of the directory patches, separated by empty lines:
//
//	mutant: witness-takeover
//	rule: R48
//	bug: an engaged witness votes for a member other than the engaged one
//	sim: --count=300 --witness
//	seed: 37
//	search: witness-missed-write/wide
//	file: replica/core/witnessvote.go
//	- case !r.Engaged ||
//	+ case BUG || !r.Engaged ||
//
// The rule is an invariant of docs/internals/invariants.md. Each "file" starts a patch, which
// replaces the text after "-" with the text after "+". The old text must occur exactly once, also
// after the earlier patches. BUG is true only while the mutant is selected. Otherwise, the new text
// must behave like the old.
//
// These lines are checks:
//
//	test: PACKAGE REGEXP            one of these unit tests fails
//	sim: FLAGS                      "kvorum-lab sim" finds a violation
//	search: HISTORY/SHAPE           the exhaustive search does, within its published bounds
//	hammer: FLAGS                   "kvorum-lab hammer" does, on real processes
//	robustness: SCENARIO VALIDATION that validation of etcd's robustness tests fails
//
// Two lines can follow "sim". "seed" is tried first: a change of the code can outdate it, which
// costs time but fails nothing. "rare: yes" marks a search that is too long for every night.
//
// # Generated mutants
//
// Package generate is a second source of mutants: small changes of every operator and condition.
// Their check is the unit tests that reach them; see budget.go.
package mutants
