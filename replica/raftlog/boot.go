package raftlog

import "time"

// startBits is the number of low bits of a boot number that count restarts. For a member that
// joined an existing group, the high bits hold the Unix time at which it joined:
//
//	63                        20 19         0
//	+---------------------------+------------+
//	| seconds since 1970, or 0  | starts     |
//	+---------------------------+------------+
//
// An initial member counts from 1, and a member that joined counts from 0.
const startBits = 20

// startMask selects the bits that count restarts.
const startMask = 1<<startBits - 1

// isInitialMember reports whether a boot number has no time of joining.
func isInitialMember(boot uint64) bool { return boot <= startMask }

// JoinBoot returns the Options.FirstBoot for a member that joins a group at time now.
func JoinBoot(now time.Time) uint64 { return uint64(now.Unix()) << startBits }

// JoinTime is the inverse of JoinBoot, for any later boot of the same log.
func JoinTime(boot uint64) time.Time { return time.Unix(int64(boot>>startBits), 0) }

// FirstBoot returns the initial boot number of the log whose current boot number is boot.
func FirstBoot(boot uint64) uint64 {
	if isInitialMember(boot) {
		return 1
	}
	return boot &^ startMask
}

// Starts returns how many times a member with the given boot number has been started.
func Starts(boot uint64) uint64 {
	if isInitialMember(boot) {
		return boot
	}
	return (boot & startMask) + 1
}

// Boot returns the boot number. It is Options.FirstBoot after Create and is durably incremented by
// each Open. A failed Open may consume a number.
func (l *Log) Boot() uint64 { return l.boot }
