// Package clusterclock provides the time with which a member stamps commands and backups: the
// median of the members' system clocks. One wrong clock, even the leader's, thus never enters the
// history. The key-value store and package host both use it; see decision record 0051.
//
// A check reads the peers' clocks. Until the next one, the time advances with the monotonic clock,
// which a step of the system clock does not affect. A member whose system clock is right uses that
// clock unchanged.
//
// Timestamps are not monotonic. If most clocks were wrong and are corrected, the time follows them.
//
// The package has no long-lived goroutine. Its user calls Clock.Check periodically.
package clusterclock
