// Package quorum rejects a membership change after which a group could not commit. The key-value
// store, logical clusters, package host and the removal of a witness all use this check.
//
// Raft commits a change with the votes of the old configuration, so it accepts the removal of a
// healthy voter while another one is down. The group then has no quorum to undo the change.
//
// Only responses that arrive after the check has begun count. An open connection proves nothing: it
// outlasts a frozen or powered-off machine by many seconds.
//
// A check starts one goroutine for each voter, and waits for all of them.
package quorum
