// Package revert takes back changes of objects that still exist, with ordinary updates through the
// API server. The generation therefore rises, and controllers roll the change back like any other.
//
// Each update names the field manager "kubectl-kvorum-revert", and a second one gives the fields
// back to their earlier managers. The first is how a later run tells a revert from an apply, so
// that it finishes the revert instead of taking it back.
package revert
