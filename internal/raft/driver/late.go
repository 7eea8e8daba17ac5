package driver

import (
	"errors"
	"sync/atomic"
)

// ErrInFlight is returned by LateResult while a command may still be applied.
var ErrInFlight = errors.New("the command is still in flight")

// lateResults receives the outcome of a batch after some of its callers have stopped waiting. It
// holds nil while the batch is in flight.
type lateResults = atomic.Pointer[lateOutcome]

// lateOutcome is the results of a batch by slot, or the reason why they are unavailable.
type lateOutcome struct {
	results []any
	err     error
}

// abandonedError is the ErrUnknown of a command that was in flight.
type abandonedError struct {
	error
	late *lateResults // shared with the batch
	slot int          // of the command
}

func (e *abandonedError) Unwrap() error { return e.error }

// LateResult returns the final result of a proposal that has failed with the given ErrUnknown. The
// result is nil if the command was withdrawn in time. An error other than ErrInFlight means that
// the outcome stays unknown, because the member has stopped or installed a snapshot. An error that
// does not stem from an abandoned command is returned unchanged.
func LateResult(unknown error) (any, error) {
	var abandoned *abandonedError
	if !errors.As(unknown, &abandoned) {
		return nil, unknown
	}
	o := abandoned.late.Load()
	switch {
	case o == nil:
		return nil, ErrInFlight
	case o.err != nil:
		return nil, o.err
	default:
		return o.results[abandoned.slot], nil
	}
}
