// Package clock provides the timestamps of commands. Replicated time never decreases, so one
// timestamp from the future would stop it until that date. There are two defenses, both in the
// proposer:
//
//  1. Package clusterclock replaces a system clock that disagrees with most voters by theirs.
//  2. If replicated time is far ahead nevertheless, it is continued with the monotonic clock.
//
// The member runs Clock.Run in one goroutine.
package clock
