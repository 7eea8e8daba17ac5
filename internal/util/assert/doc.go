// Package assert reports broken invariants.
//
// A broken invariant is a bug. It fails a test or a simulation at once. In production, it is an
// error that stops only the affected request or member, because a process can have several tenants.
//
// A cheap check runs always, and returns the error:
//
//	if entry.Index != last+1 {
//		return assert.Failed("entry %d follows entry %d", entry.Index, last)
//	}
//
// A costly check, or one in a function that returns no error, runs only in tests and simulations:
//
//	if assert.Enabled() {
//		assert.That(slices.IsSorted(revisions), "the revisions %v ascend", revisions)
//	}
//
// The switch is a variable and not a build tag, because "kvorum-lab sim" runs these checks in the
// released binary.
package assert
