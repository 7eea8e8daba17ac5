package host

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host/internal/session"
)

// Rejected is the error returned to the proposer when StateMachine.Apply returns an error. It is
// also returned for a query that fails or panics. A gRPC client receives only the beginning of a
// text that exceeds its limit for trailers.
//
// It keeps the details of a gRPC status, and errors.Is finds the errors that the original one
// wrapped. Both work on any member, and from feature level 4 also for a retried call.
type Rejected struct {
	// Code is the error's gRPC status code, or codes.FailedPrecondition if it has none.
	Code codes.Code
	Text string

	extra session.Extra
}

// Error returns the state machine's error message.
func (r *Rejected) Error() string { return r.Text }

// GRPCStatus returns the status that a client receives if a handler returns r.
func (r *Rejected) GRPCStatus() *status.Status { return r.stored().GRPCStatus() }

// Is reports whether the state machine's error, or one that it wrapped, has the message of target.
// A retry can return the rejection in another process, where only the messages are known.
func (r *Rejected) Is(target error) bool {
	// These two contradict a rejection, whose text a client may have chosen.
	if target == nil || target == ErrUnknown || target == ErrLocalFailure {
		return false
	}
	return r.stored().HasCause(target.Error())
}

func (r *Rejected) stored() *session.Rejection {
	return &session.Rejection{Code: r.Code, Text: r.Text, Extra: r.extra}
}

// rejection converts an error of the state machine to the one that the caller receives.
func rejection(err error) *Rejected {
	r := session.Reject(storable(err))
	return &Rejected{Code: r.Code, Text: r.Text, extra: r.Extra}
}

// storable converts a *Rejected to its internal form, and returns any other error unchanged.
func storable(err error) error {
	if r, ok := err.(*Rejected); ok {
		return r.stored()
	}
	return err
}
