package session

import (
	"errors"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/replica/group"
)

// Reply is the result of a command. The Results of a Raft entry are of type *Reply.
type Reply struct {
	Result []byte
	Err    error
	// Index is the index of the command's entry. It is not cached, so a retry gets its own index.
	Index group.Index
	// Part is the part number under which the result of a numbered command is cached.
	Part uint64
}

// Rejection is the stored form of an error of the state machine. It converts to host.Rejected.
type Rejection struct {
	Code codes.Code
	Text string
}

func (r *Rejection) Error() string { return r.Text }

// Reject converts a state machine error to a form that can be stored, so that all members and
// all retries return the same error.
func Reject(err error) *Rejection {
	if r, ok := err.(*Rejection); ok && r.Code != codes.OK { // OK is stored for a success
		return r
	}
	if s, ok := status.FromError(err); ok && s.Code() != codes.OK {
		return &Rejection{Code: s.Code(), Text: s.Message()}
	}
	return &Rejection{Code: codes.FailedPrecondition, Text: err.Error()}
}

// IsRefusal reports whether a reply's error means that the application did not get the command.
func IsRefusal(err error) bool {
	_, unexamined := err.(*unexaminedParts)
	return unexamined || errors.Is(err, ErrExpired) || errors.Is(err, ErrAnswered) ||
		errors.Is(err, ErrTooManyCalls) || errors.Is(err, ErrBadHeader) ||
		errors.Is(err, ErrCommandMismatch)
}

// clone separates a kept reply from the one that a proposer receives and may modify.
func (r Reply) clone() Reply {
	if r.Err != nil {
		rejected := *Reject(r.Err)
		return Reply{Err: &rejected}
	}
	return Reply{Result: slices.Clone(r.Result)}
}

// size returns the size that a cached reply counts toward MaxKeptBytes. From feature level 1, all
// error messages shorter than 1 KiB count the same, so that members evict the same sessions even if
// their programs word a rejection differently.
func (r Reply) size(level int) int {
	const overhead, shortMessage, longMessage = 64, 256, 1 << 10
	if r.Err == nil {
		return overhead + len(r.Result)
	}
	n := len(r.Err.Error())
	if level > 0 && n < longMessage {
		n = shortMessage
	}
	return overhead + n
}

// encode returns one byte with the gRPC code (0 for success), followed by the result or the error
// message.
func (r Reply) encode() []byte {
	if r.Err == nil {
		return append([]byte{0}, r.Result...)
	}
	no := Reject(r.Err)
	return append([]byte{byte(no.Code)}, no.Text...)
}

func decodeReply(b []byte) (Reply, error) {
	switch {
	case len(b) == 0:
		return Reply{}, errors.New("empty result record")
	case b[0] == 0:
		return Reply{Result: slices.Clone(b[1:])}, nil
	}
	return Reply{Err: &Rejection{Code: codes.Code(b[0]), Text: string(b[1:])}}, nil
}
