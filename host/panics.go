package host

import (
	"context"
	"fmt"
	"net/http"
	"runtime/debug"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
)

// fatalPanic is the value of a panic that must end the process, because the state is unusable.
type fatalPanic string

// containPanic must be deferred. It turns a panic in the application's code into *err. A client
// retries a call whose member exits, so one faulty request would otherwise stop every member. It
// must not be used around Apply, where a panic can leave the state half changed.
func (m *Member) containPanic(ctx context.Context, where string, err *error) {
	value := recover()
	if value == nil {
		return
	}
	if _, fatal := value.(fatalPanic); fatal {
		panic(value)
	}
	m.reportPanic(where, value)
	if e, _ := ctx.Value(effectsKey{}).(*effects); e != nil && e.applied.Load() {
		e.unknown.Store(true) // the call took effect, but has no result
	}
	*err = &Rejected{Code: codes.Internal, Text: fmt.Sprintf(
		"%s panicked: %v (the stack trace is in the log of member %q)", where, value, m.cfg.ID)}
}

func (m *Member) reportPanic(where string, value any) {
	m.metrics.panics.Inc()
	m.cfg.Logger.Error("recovered from a panic", "in", where, "panic", fmt.Sprint(value),
		"stack", string(debug.Stack()))
}

// containRequests reports the panics of HTTP handlers. The connection is closed, as usual in
// net/http, so that the client does not take a partial response for a complete one.
func (m *Member) containRequests(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() {
			value := recover()
			if value == nil {
				return
			}
			if _, fatal := value.(fatalPanic); fatal {
				go panic(value) // net/http would recover it
			}
			if value != http.ErrAbortHandler {
				m.reportPanic("HTTP handler "+r.Pattern, value)
			}
			panic(http.ErrAbortHandler)
		}()
		next.ServeHTTP(w, r)
	})
}

// containCall is an interceptor that fails a call whose handler panics.
func (m *Member) containCall(
	ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
) (_ any, err error) {
	defer m.containPanic(ctx, info.FullMethod, &err)
	return handle(ctx, req)
}

// containStream is containCall for streams.
func (m *Member) containStream(
	srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler,
) (err error) {
	defer m.containPanic(stream.Context(), info.FullMethod, &err)
	return handle(srv, stream)
}
