package host

import (
	"context"
	"errors"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/session"
	"github.com/kvorum/kvorum/replica"
)

// MemberID identifies a member for the lifetime of its group.
type MemberID = replica.MemberID

// Index is the index of an entry in the Raft log.
type Index = replica.Index

// These errors mean that a command was not and will not be applied. The equivalent errors of
// package replica can also be returned.
var (
	// ErrNoLeader is returned if the deadline passed before a leader was known, or if the member
	// has no group yet.
	ErrNoLeader = replica.ErrNoLeader
	// ErrOverloaded is returned immediately if too many commands are queued.
	ErrOverloaded = replica.ErrOverloaded
	// ErrTooLarge is returned immediately for a command that exceeds the size limit.
	ErrTooLarge = replica.ErrTooLarge
	// ErrBadChange is returned for an invalid membership change.
	ErrBadChange = replica.ErrBadChange
)

// flagError wraps an error whose message mentions flags of "kvorum serve".
type flagError struct{ error }

// Error returns the message with the flag names of Config.AddFlags.
func (e *flagError) Error() string {
	return strings.ReplaceAll(e.error.Error(), "--data-dir", "--raft_data_dir")
}

// Unwrap returns the wrapped error.
func (e *flagError) Unwrap() error { return e.error }

// ErrUnknown is returned, wrapped, if a command may have been applied or may still be applied.
// Retrying is safe only with a session number.
var ErrUnknown = replica.ErrUnknown

// ErrLocalFailure marks an error of Apply as a failure of this member, such as a full disk, rather
// than as a rejection of the command:
//
//	return nil, fmt.Errorf("%w: %w", host.ErrLocalFailure, err)
//
// The member stops with that error and stores nothing of the command, whose proposer receives
// ErrUnknown. The other members apply the command, and so does this member after a restart.
var ErrLocalFailure = hoststate.ErrLocalFailure

// ErrRemoved is the stop reason of a member that was removed from its group.
var ErrRemoved = replica.ErrRemoved

// ErrSecondGroup is the stop reason of a member that bootstrapped a new group while an existing
// group has a member at the same address. Typically the member lost its data directory and should
// rejoin the existing group.
var ErrSecondGroup = errors.New("an existing group already has a member at this address")

// outcome wraps an error of Propose or Read with the gRPC status code that tells a client whether
// it may retry.
type outcome struct {
	error
	numbered bool
}

// Unwrap returns the wrapped error.
func (o *outcome) Unwrap() error { return o.error }

// GRPCStatus returns Unavailable for errors that are safe to retry.
func (o *outcome) GRPCStatus() *status.Status {
	return status.New(codeOf(o.error, o.numbered), o.Error())
}

// codeOf maps an error of the replica or the session table to a gRPC code.
func codeOf(err error, numbered bool) codes.Code {
	switch {
	case errors.Is(err, ErrUnknown) && !numbered, errors.Is(err, ErrCommandMismatch):
		return codes.Unknown
	case errors.Is(err, ErrOverloaded), errors.Is(err, ErrTooManyCalls):
		return codes.ResourceExhausted
	case errors.Is(err, ErrTooLarge), errors.Is(err, session.ErrBadHeader),
		errors.Is(err, ErrBadChange):
		return codes.InvalidArgument
	case errors.Is(err, ErrSessionExpired):
		return codes.Aborted
	case errors.Is(err, ErrAnswered):
		return codes.AlreadyExists
	case errors.Is(err, ErrUnknown), errors.Is(err, replica.ErrNotSent),
		errors.Is(err, ErrNoLeader), errors.Is(err, replica.ErrTimedOut),
		errors.Is(err, replica.ErrStopped), errors.Is(err, errOtherGroup),
		errors.Is(err, errUnavailable), errors.Is(err, ErrUnhealthy),
		errors.Is(err, ErrDiverged), errors.Is(err, ErrVersion), errors.Is(err, ErrLeadershipLost),
		errors.Is(err, ErrUpgradePending):
		return codes.Unavailable
	case errors.Is(err, context.Canceled):
		return codes.Canceled
	case errors.Is(err, context.DeadlineExceeded):
		return codes.DeadlineExceeded
	}
	return codes.Unknown
}
