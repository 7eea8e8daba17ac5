// Package explore checks what Kvorum adds to Raft by exhaustive search. It runs the real core.Core,
// core.LogWriter and core.Applier of each member, with asynchronous writes and crashes, and checks
// the invariants after every step. docs/internals/raft-extensions.md has the bounds and the
// results. The searches are this package's tests; "make suite NAME=explore" runs the long ones.
//
// The parts, from the bottom up:
//
//   - A process (member.go, witness.go) is deterministic. Its inputs are the steps of step.go.
//   - An automaton (automaton.go) remembers the transitions of a process, so the real code runs
//     once for each state of a member, not for each state of the group.
//   - A world (world.go) is a state of each process, the packets in transit, and a ledger of the
//     past. choices.go lists its steps, invariants.go checks them, and heal.go checks liveness.
//   - A history (history.go) is a scripted execution. A search (search.go) starts from each of its
//     states, because none that starts from the empty log reaches five voters and three terms.
//
// A violation is printed as the lines of a history, which reproduce it.
//
// Nothing here is safe for concurrent use. Raft draws election timeouts from crypto/rand.Reader,
// which the tests replace.
package explore
