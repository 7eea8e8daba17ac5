package host

import (
	"context"
	"errors"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host/hostpb"
)

// effects records what became of the commands that one call proposed. The handler's error is not
// enough: a handler can replace an error, or fail after one of its commands was applied.
type effects struct {
	applied atomic.Bool // the state machine returned a result or an error for a command
	unknown atomic.Bool // a command may have been applied
}

type effectsKey struct{}

// recordEffect records the error of a proposal in the call that ctx belongs to, if any.
func recordEffect(ctx context.Context, err error) {
	e, _ := ctx.Value(effectsKey{}).(*effects)
	if e == nil {
		return
	}
	if o, failed := err.(*outcome); !failed {
		e.applied.Store(true)
	} else if errors.Is(o, ErrUnknown) {
		e.unknown.Store(true)
	}
}

// reportOutcome is the interceptor that reports in the trailer whether a call had an effect. It
// also fits the error into the trailer.
func (d *servers) reportOutcome(
	ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
) (any, error) {
	e := new(effects)
	resp, err := handle(context.WithValue(ctx, effectsKey{}, e), req)
	if text := e.outcome(err); text != "" {
		_ = grpc.SetTrailer(ctx, metadata.Pairs(hostpb.OutcomeKey, text))
	}
	return resp, d.trailers.fit(ctx, err)
}

// outcome returns the value of hostpb.OutcomeKey for a call whose handler returned err.
func (e *effects) outcome(err error) string {
	applied := e.applied.Load()
	switch {
	case err == nil && applied:
		// The call succeeded, so the client normally ignores the trailer. If gRPC fails to send the
		// response, this value warns the client that the call may have been applied.
		return hostpb.OutcomeUnknown
	case err == nil:
		return ""
	case e.unknown.Load(), errors.Is(err, ErrUnknown):
		return hostpb.OutcomeUnknown
	}
	_, refused := errors.AsType[*outcome](err)
	_, rejected := errors.AsType[*Rejected](err)
	switch {
	case refused && applied:
		return hostpb.OutcomeUnknown
	case refused:
		return hostpb.OutcomeRefused
	case rejected:
		return hostpb.OutcomeAnswered
	case isInterruption(err):
		return hostpb.OutcomeUnknown
	case applied:
		return hostpb.OutcomeAnswered
	}
	return hostpb.OutcomeFailed
}

// isInterruption reports whether a handler stopped before it reached a result.
func isInterruption(err error) bool {
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		return true
	}
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
}
