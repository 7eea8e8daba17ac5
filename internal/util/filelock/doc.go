// Package filelock takes advisory file locks on Unix systems, without waiting for them.
//
// Closing a file is not enough to release its lock. Most locks belong to the open file description,
// which a new child process shares until it calls exec. If any goroutine starts a process, the lock
// could therefore outlive Close, and the next attempt to take it would fail. This package unlocks a
// file before closing it, which takes effect for all processes.
//
// The package starts no goroutines. On other systems, it contains only ErrHeld.
package filelock

import "errors"

// ErrHeld is returned if a conflicting lock exists.
var ErrHeld = errors.New("another process has locked it")
