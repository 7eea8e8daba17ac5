// Package diskerr decides what the error of a file operation means. Its answer determines whether
// the operation is retried, the exit status of a command (see package usage), and the advice that
// an operator gets. No other package compares an error with ENOSPC, EDQUOT or EIO.
//
// Only [Absent] proves that a file does not exist. After any other error, its existence and its
// content are unknown.
//
// Callers react to each [Kind] as follows:
//
//	Absent     a usage error (exit status 2) for a file that a flag names
//	Denied     likewise, with the advice to use other permissions or another path
//	Corrupt    the file counts as lost
//	Full       a logical cluster waits for space, and other members wait or exit
//	Transient  a read is repeated before data counts as lost, but a sync never is
//
// The package has no state, and depends only on the standard library.
package diskerr
