// Package session applies a retried command exactly once. It has both sides of that protocol:
//
//   - The proposer's side is a Request, one for each attempt of a call. It gives each command a
//     Header that is the same in all attempts.
//   - The replicated side is a Table. It caches each result under its Header, and returns the
//     cached result instead of applying the command again.
//
// A Table is deterministic: it evicts sessions by count and by size, never by time. The package
// starts no goroutines and does no I/O. Config in its comments is host.Config.
package session
