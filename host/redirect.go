package host

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host/hostpb"
)

// errUnavailable is returned for a call that the client should retry on another member.
var errUnavailable = errors.New("this member cannot serve the call")

// errNoProgress is the errUnavailable of a member that its availability.Monitor has found
// unavailable.
var errNoProgress = fmt.Errorf("%w because it has no leader or its state machine is stalled: "+
	"check that a majority of the members are running", errUnavailable)

func hasMetadata(ctx context.Context, key string) bool {
	return len(metadata.ValueFromIncomingContext(ctx, key)) > 0
}

// checkFallback rejects a call that was meant for the leader, unless this member has the same
// state machine.
func (m *Member) checkFallback(ctx context.Context) error {
	switch {
	case !hasMetadata(ctx, hostpb.FallbackKey):
	case m.replicaOrNil() == nil:
		return &outcome{fmt.Errorf("%w: %q has no group yet", errUnavailable, m.cfg.ID), false}
	case (m.cfg.SkipDivergenceCheck || m.cfg.Records) && !m.state.Position().Config.IsVoter(m.id):
		return &outcome{fmt.Errorf("%w: %q is a special-purpose learner", errUnavailable,
			m.cfg.ID), false}
	}
	return nil
}

// isRedirectable reports whether a call needs the state machine and comes from hostclient, which
// can retry it on another member. Other calls wait for as long as their context allows.
func isRedirectable(ctx context.Context, method string) bool {
	switch method {
	case hostpb.Host_Query_FullMethodName, hostpb.Host_OpenSession_FullMethodName:
		return true
	case hostpb.Host_Propose_FullMethodName:
	default:
		if isOwn(method) {
			return false
		}
	}
	return hasMetadata(ctx, hostpb.SessionKey) || hasMetadata(ctx, hostpb.GroupKey)
}

// redirectCall is an interceptor that rejects or interrupts a call while this member is
// unavailable, so that the client does not wait here until its deadline.
func (m *Member) redirectCall(
	ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
) (any, error) {
	if err := m.checkFallback(ctx); err != nil {
		return nil, err
	}
	if !isRedirectable(ctx, info.FullMethod) {
		return handle(ctx, req)
	}
	period := m.availability.Period()
	if period.Err() != nil {
		if !m.IsLeader() {
			return nil, &outcome{errNoProgress, false}
		}
		return handle(ctx, req) // elected since the last check
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(period, func() { cancel(errNoProgress) })()
	resp, err := handle(ctx, req)
	if _, own := err.(*outcome); err != nil && !own && context.Cause(ctx) == errNoProgress &&
		isInterruption(err) {
		err = status.Error(codes.Unavailable, errNoProgress.Error())
	}
	return resp, err
}

// redirectStream applies checkFallback to streams. They are never interrupted, because the client
// does not retry them.
func (m *Member) redirectStream(
	srv any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler,
) error {
	if err := m.checkFallback(stream.Context()); err != nil {
		return err
	}
	return handle(srv, stream)
}
