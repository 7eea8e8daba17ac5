package driver

import (
	"errors"
	"fmt"
)

// Package replica exports and documents these errors under the same names.
var (
	ErrNoLeader   = errors.New("no leader")
	ErrOverloaded = errors.New("too many requests")
	ErrTooLarge   = errors.New("command is too large")
	ErrNotSent    = errors.New("the request was not proposed")
	ErrTimedOut   = errors.New("timed out")
	ErrRemoved    = errors.New("this member has been removed from the cluster")
	ErrUnknown    = errors.New("outcome unknown")
)

// ErrResultLost is an ErrUnknown for a request that is known to have been applied, but whose result
// is unavailable.
var ErrResultLost = fmt.Errorf("%w: the request was applied, but its result was lost because "+
	"this member installed a snapshot", ErrUnknown)
