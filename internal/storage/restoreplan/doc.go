// Package restoreplan describes a recovery to its operator. Package restore executes the plan. For
// a logical cluster, a member sends it to the command, which does not link the storage engine.
package restoreplan
