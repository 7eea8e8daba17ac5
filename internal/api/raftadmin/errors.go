package raftadmin

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/internal/raft/quorum"
	"github.com/kvorum/kvorum/replica"
)

// Errors that an operation can fail with.
var (
	errNotMember = errors.New("no member has this ID")
	errNotVoter  = errors.New("the member is not a voter: promote it with AddVoter")
	errNotVoting = errors.New("the member was added but is not a voter yet: it will be " +
		"promoted once it has started and caught up")
	errBadID       = errors.New("the ID is not a valid member name")
	errSelf        = errors.New("cannot transfer leadership to itself")
	errExtensions  = errors.New("extensions are not supported: leave the field empty")
	errNoAddress   = errors.New("address is missing")
	errBadAddress  = errors.New("invalid address, expected host:port")
	errOtherMember = errors.New("the address does not match the member ID")
)

// texts maps errors to the messages that Await returns, which are those of hashicorp/raft where it
// has an equivalent. The first matching row wins. An error without a row keeps its own message.
var texts = []struct {
	err  error
	text string
}{
	{ErrNotLeader, "node is not the leader"},
	{ErrTransferTimeout, "leadership transfer timeout"},
	{ErrNothingNew, "nothing new to snapshot"},
	{replica.ErrNoSuccessor, "cannot find peer"},
	{replica.ErrReconfiguring, "another configuration change is in progress"},
	{replica.ErrNoVoters, "need at least one voter in configuration"},
	{errStopping, "raft is already shutdown"},
	// The outcome is unknown: the operation may have been applied.
	{replica.ErrUnknown, "leadership lost while committing log"},
	// The operation was not applied.
	{replica.ErrStopped, "raft is already shutdown"},
	{replica.ErrNoLeader, "no leader: a majority of the voters must be running and connected"},
	{replica.ErrOverloaded, "timed out enqueuing operation"},
	{replica.ErrNotSent, "timed out enqueuing operation"},
	{replica.ErrTimedOut, "timed out enqueuing operation"},
	{context.DeadlineExceeded, "timed out enqueuing operation"},
}

// textOf returns the message that Await reports for err, or "" if err is nil.
func (s *Service) textOf(err error) string {
	if err == nil {
		return ""
	}
	for _, row := range texts {
		if errors.Is(err, row.err) {
			return row.text
		}
	}
	if errors.Is(err, quorum.ErrUnhealthy) { // etcd's text for it lacks the voters
		return err.Error() + ", or skip this check with raftadmin's --force flag"
	}
	return status.Convert(s.member.Status(err)).Message()
}

// grpcError converts the error of a rejected call to a gRPC status.
func (s *Service) grpcError(err error) error {
	switch {
	case errors.Is(err, errTooMany):
		return status.Errorf(codes.ResourceExhausted,
			"too many operations: %d are running or have not been forgotten; "+
				"call Forget after Await",
			maxOperations)
	case errors.Is(err, errStopping):
		return status.Error(codes.Unavailable, "raft is already shutdown")
	}
	return s.member.Status(err)
}
