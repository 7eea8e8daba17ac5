package hostclient

import (
	"context"
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// Retry policies: after any transient failure, or only if the call certainly had no effect.
const (
	always    = true
	ifRefused = false
)

// attempt sends a call once.
type attempt func(context.Context, ...grpc.CallOption) error

// send sends a call to the client's group, retrying until there is a response.
func (c *Client) send(ctx context.Context, call attempt, when bool) error {
	if c.closed.Load() { // unlike a call that Close interrupts, this one certainly has no effect
		return status.Error(codes.Canceled, "the client is closed")
	}
	if err := c.pin(ctx); err != nil {
		return err
	}
	return c.retry(ctx, call, when)
}

// retry is like send, but does not require the client to have selected a group.
func (c *Client) retry(ctx context.Context, call attempt, when bool) error {
	if c.finder.isFirst() {
		c.finder.discover(ctx)
	}
	refresh := time.AfterFunc(discoverInterval, func() { c.finder.discover(ctx) })
	defer refresh.Stop()
	uncertain := false   // an attempt may have had an effect
	var otherGroup error // the last rejection by another group, unless the client's responded since
	backoff := wait.Backoff{Min: minBackoff, Max: maxBackoff, Jitter: true}
	for {
		var header, trailer metadata.MD
		refresh.Reset(discoverInterval)
		group := c.finder.group.Load()
		err := call(withGroup(ctx, group), grpc.WaitForReady(true), grpc.Header(&header),
			grpc.Trailer(&trailer))
		if err == nil {
			return nil
		}
		code, outcome := status.Code(err), strings.Join(trailer.Get(hostpb.OutcomeKey), "")
		if outcome == hostpb.OutcomeAnswered {
			return err
		}
		uncertain = uncertain || mayHaveEffect(code, outcome, len(header) > 0)
		if len(trailer.Get(hostpb.GroupKey)) > 0 {
			otherGroup = err
			c.finder.markStale()
			c.followRestore(ctx, group, trailer)
		} else if outcome != "" {
			otherGroup = nil
		}
		refused := outcome == hostpb.OutcomeRefused
		// ResourceExhausted is also gRPC's code for an oversized message, which no retry fixes.
		transient := code == codes.Unavailable || code == codes.ResourceExhausted && refused
		if transient && (when || refused) && backoff.Wait(ctx) {
			continue
		}
		if code == codes.Unavailable && ctx.Err() != nil { // the context ended between two attempts
			err = status.Error(status.FromContextError(ctx.Err()).Code(),
				status.Convert(err).Message())
		}
		if otherGroup != nil && group == c.finder.group.Load() && ctx.Err() != nil {
			err = groupError{fmt.Errorf("%w (%s): if that group replaces the old one, create a "+
				"new client", ErrOtherGroup, status.Convert(otherGroup).Message())}
		}
		if uncertain {
			return &unknownError{err}
		}
		return err
	}
}

// mayHaveEffect reports whether a failed attempt may have been applied. responded is true if the
// member had begun to send a response.
func mayHaveEffect(code codes.Code, outcome string, responded bool) bool {
	if outcome != "" {
		return outcome == hostpb.OutcomeUnknown
	}
	// Without an outcome, the error comes from the transport or a proxy. A timeout counts even if
	// the client's context is still live, because the member's copy of the deadline can pass first.
	switch code {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled, codes.Internal, codes.Unknown:
		return true
	}
	return responded // for example, with more than the client accepts
}

// unknownError wraps the error of a call whose outcome is unknown.
type unknownError struct{ error }

// Error implements error.
func (u *unknownError) Error() string { return fmt.Sprintf("%v: %v", ErrUnknown, u.error) }

// Is reports whether target is ErrUnknown.
func (u *unknownError) Is(target error) bool { return target == ErrUnknown }

// Unwrap returns the error of the last attempt.
func (u *unknownError) Unwrap() error { return u.error }

// withoutUnknown strips ErrUnknown from the error of a call that is harmless even if it was
// applied. It adds a hint to timeouts.
func withoutUnknown(err error) error {
	u, ok := err.(*unknownError)
	if !ok {
		return err
	}
	s := status.Convert(u.error)
	if s.Code() != codes.DeadlineExceeded {
		return u.error
	}
	hint := "check that a majority of the members are running"
	if strings.Contains(s.Message(), "server preface") || strings.Contains(s.Message(), "tls: ") {
		hint = "check whether the members require TLS; see hostclient.TLS"
	}
	return status.Errorf(s.Code(), "timed out waiting for a response from the leader: %s (%s)",
		hint,
		s.Message())
}
