package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// These errors describe the outcome of a failed request. See the package documentation.
var (
	// ErrUnreachable indicates that no member could be reached. The request was not applied.
	ErrUnreachable = errors.New("no member reachable")
	// ErrUnknown indicates that a write was sent but its outcome is unknown.
	ErrUnknown = errors.New("the write may or may not have been applied")
	// ErrClosed indicates that Close was called before the request was sent. Watch also returns it
	// when the client is closed.
	ErrClosed error = &statusError{status.New(codes.Canceled, "the client is closed")}
)

// Cause describes why one member could not be reached.
type Cause struct {
	Endpoint string
	// TLS reports whether the connection attempt used TLS.
	TLS bool
	// Err is a gRPC status. If a TLS handshake has failed, errors.As also finds that error.
	Err error
}

// UnreachableError lists the members that could not be reached. It matches ErrUnreachable.
type UnreachableError struct {
	Causes []Cause
}

// Error returns one line with all endpoints and the cause of the first failure.
func (e *UnreachableError) Error() string {
	endpoints := make([]string, len(e.Causes))
	for i, c := range e.Causes {
		endpoints[i] = c.Endpoint
	}
	text := fmt.Sprintf("%v at %s", ErrUnreachable, strings.Join(endpoints, ", "))
	if len(e.Causes) > 0 {
		text += " (" + shortCause(e.Causes[0].Err) + ")"
	}
	return text
}

// Is reports whether target is ErrUnreachable.
func (e *UnreachableError) Is(target error) bool { return target == ErrUnreachable }

// shortCause returns the innermost part of a connection error, such as "connection refused".
func shortCause(err error) string {
	text := status.Convert(err).Message()
	// net.ErrClosed is a timeout too: gRPC closes a connection on which the member never responds.
	if status.Code(err) == codes.DeadlineExceeded ||
		strings.HasSuffix(strings.TrimRight(text, `"`), context.DeadlineExceeded.Error()) ||
		strings.HasSuffix(strings.TrimRight(text, `"`), net.ErrClosed.Error()) {
		return "timed out"
	}
	// A certificate error consists of a problem and its details, which are both needed.
	for _, start := range []string{"x509: ", "the client certificate "} {
		if i := strings.Index(text, start); i >= 0 {
			return strings.Trim(strings.TrimPrefix(text[i:], "x509: "), `"`)
		}
	}
	if i := strings.LastIndex(text, ": "); i >= 0 {
		text = text[i+2:]
	}
	return strings.Trim(text, `"`)
}

// requestError converts the error of a request that was sent to a member. It wraps ErrUnknown if
// the request is a write whose outcome is unknown.
func requestError(endpoint string, err error, k requestKind) error {
	s := status.Convert(err)
	if k == write && outcomeUnknown(s) {
		return fmt.Errorf("%s: %w: %w", endpoint, &statusError{s}, ErrUnknown)
	}
	return &statusError{s}
}

// outcomeUnknown reports whether a write that failed with s may still have been applied. An
// explicit rejection is definite; a broken connection or a timeout is not.
func outcomeUnknown(s *status.Status) bool {
	switch s.Code() {
	case codes.DeadlineExceeded, codes.Canceled, codes.Internal:
		return true
	case codes.Unknown: // etcd assigns no code to this rejection
		return s.Message() !=
			"etcdserver: re-configuration failed due to not enough started members"
	case codes.Unavailable:
		return s.Message() != "etcdserver: no leader" &&
			s.Message() != "etcdserver: unhealthy cluster"
	}
	return false
}

// statusError is a gRPC status that prints only its message. status.FromError still recognizes it.
type statusError struct{ s *status.Status }

func (e *statusError) Error() string {
	if e.s.Code() == codes.DeadlineExceeded {
		return "timed out"
	}
	return e.s.Message()
}

func (e *statusError) GRPCStatus() *status.Status { return e.s }
