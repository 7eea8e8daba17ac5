package raftlog

import (
	"errors"
	"fmt"
)

// These errors are returned when a log cannot be created or opened. The files are left unchanged.
// The errors are wrapped with details such as the file, the offset and a remedy.
var (
	// ErrDamaged is returned by Open and Inspect when synced data is corrupt (invariant R9).
	// Entries, Scrub and Salvage also return it for data that they cannot read.
	ErrDamaged = errors.New("raft log is corrupt")
	// ErrForeign is returned by Open when the log belongs to another cluster or member.
	ErrForeign = errors.New("raft log belongs to another cluster or member")
	// ErrNewerFormat is returned by Open and Inspect when the log was written in a newer format
	// than this version supports.
	ErrNewerFormat = errors.New("raft log has a newer format")
	// ErrExists is returned by Create when the directory already holds a log.
	ErrExists = errors.New("raft log already exists")
	// ErrNotExist is returned by Open and Inspect when the directory holds no log.
	ErrNotExist = errors.New("raft log not found")
	// ErrOptions is returned by Create, Open and Salvage for invalid options.
	ErrOptions = errors.New("invalid raft log options")
)

// These errors are returned by the methods of an open log.
var (
	// ErrRefused is returned by Append and TruncateBelow for arguments that are inconsistent with
	// the log. Nothing was written.
	ErrRefused = errors.New("invalid raft log operation")
	// ErrBroken is returned by Append, Prepare, Mark, TruncateBelow and Close once a write or sync
	// has failed, or the log has violated one of its invariants. The condition is permanent
	// (invariant R6). The next Open may or may not recover the data that was being appended.
	ErrBroken = errors.New("raft log I/O failed")
	// ErrClosed is returned by Append, Prepare, Mark, TruncateBelow and Entries after Close.
	ErrClosed = errors.New("raft log is closed")
)

const (
	// These remedies end the messages of ErrDamaged, ErrNewerFormat and ErrForeign.
	adviceDamaged = "the member cannot safely vote or serve with this log: " +
		"keep the files for diagnosis, remove the member from the cluster and add it again " +
		"with an empty data directory"
	adviceNewer   = "run the version that wrote the log, or a newer one"
	adviceForeign = "check that the data directory belongs to this member"
)

// corruptionError returns an ErrDamaged with the location of the corruption and the remedy.
func corruptionError(file string, offset int64, format string, args ...any) error {
	return fmt.Errorf("%w: %s at offset %d: %s; %s", ErrDamaged, file, offset,
		fmt.Sprintf(format, args...), adviceDamaged)
}
