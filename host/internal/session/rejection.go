package session

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/host/internal/digest"
)

// Rejection is the stored form of an error of the state machine; see host.Rejected.
type Rejection struct {
	Code  codes.Code
	Text  string
	Extra Extra
}

// Extra is what a Rejection has beyond its code and its text.
type Extra struct {
	details string // an encoded google.rpc.Status that has only details
	causes  string // a hash of the message of each wrapped error
}

const (
	// extraLevel is the feature level from which the cache keeps an Extra.
	extraLevel = 4
	// maxCauses limits the errors that Reject examines, because MaxKeptBytes does not count them.
	maxCauses  = 32
	causeBytes = 8
)

// Reject converts a state machine error to a form that can be stored, so that all members and
// all retries return the same error.
func Reject(err error) *Rejection {
	if r, ok := err.(*Rejection); ok && r.Code != codes.OK { // OK is stored for a success
		return r
	}
	r := &Rejection{Code: codes.FailedPrecondition, Text: err.Error()}
	if s, ok := status.FromError(err); ok && s.Code() != codes.OK {
		r.Code, r.Text = s.Code(), s.Message()
		p := s.Proto() // a copy
		p.Code, p.Message = 0, ""
		// This fails only for a type URL that is not UTF-8, which gRPC could not send either.
		details, _ := proto.Marshal(p)
		r.Extra.details = string(details)
	}
	r.Extra.causes = causesOf(err, r.Text)
	return r
}

// causesOf returns the hashes of the messages in the tree of err that differ from text.
func causesOf(err error, text string) (causes string) {
	// A wrapped nil pointer can panic, which would end the process on every member.
	defer func() { _ = recover() }()
	tree := []error{err}
	for i := 0; i < min(len(tree), maxCauses); i++ {
		switch e := tree[i].(type) {
		case nil:
			continue
		case interface{ Unwrap() error }:
			tree = append(tree, e.Unwrap())
		case interface{ Unwrap() []error }:
			tree = append(tree, e.Unwrap()...)
		}
		if message := tree[i].Error(); message != text {
			causes += string(causeHash(message))
		}
	}
	return causes
}

func causeHash(message string) []byte {
	return binary.BigEndian.AppendUint64(nil, digest.Bytes([]byte(message)))
}

func (r *Rejection) Error() string { return r.Text }

// HasCause reports whether the original error, or one that it wrapped, had the given message.
func (r *Rejection) HasCause(message string) bool {
	hash := causeHash(message)
	for cause := range slices.Chunk([]byte(r.Extra.causes), causeBytes) {
		if bytes.Equal(cause, hash) {
			return true
		}
	}
	return message == r.Text
}

// GRPCStatus implements host.Rejected.GRPCStatus.
func (r *Rejection) GRPCStatus() *status.Status {
	s := status.New(codes.OK, "").Proto()
	_ = proto.Unmarshal([]byte(r.Extra.details), s) // Reject has encoded it
	s.Code, s.Message = int32(r.Code), r.Text
	if len(s.Details) > 0 { // gRPC drops them if it cannot encode the message as a protobuf string
		s.Message = strings.ToValidUTF8(r.Text, "\uFFFD")
	}
	return status.FromProto(s)
}

// extraMark precedes an encoded Extra. Without an Extra, it would be the undefined gRPC code 255,
// followed by a text that is not UTF-8.
const extraMark = "\xff\xff"

// encode returns the Extra, if there is one, followed by one byte with the code and by the text.
func (r *Rejection) encode() (b []byte) {
	if r.Extra != (Extra{}) {
		b = protowire.AppendString([]byte(extraMark), r.Extra.details)
		b = protowire.AppendString(b, r.Extra.causes)
	}
	return append(append(b, byte(r.Code)), r.Text...)
}

// decodeRejection decodes the result of encode, which must not be empty.
func decodeRejection(b []byte) (*Rejection, error) {
	r := new(Rejection)
	b, hasExtra := bytes.CutPrefix(b, []byte(extraMark))
	if hasExtra {
		for _, field := range []*string{&r.Extra.details, &r.Extra.causes} {
			value, n := protowire.ConsumeString(b)
			if n < 0 || n == len(b) { // the code must follow
				return nil, errors.New("malformed rejection in a result record")
			}
			*field, b = value, b[n:]
		}
	}
	r.Code, r.Text = codes.Code(b[0]), string(b[1:])
	return r, nil
}
