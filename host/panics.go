package host

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"runtime/debug"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/kvorum/kvorum/host/internal/storage"
)

// panicGuard contains, logs and counts the panics of the application's handlers.
type panicGuard struct {
	member string // its name
	count  prometheus.Counter
	log    *slog.Logger
}

// contain must be deferred. It turns a panic in the application's code into *err. A client
// retries a call whose member exits, so one faulty request would otherwise stop every member. It
// must not be used around Apply, where a panic can leave the state half changed.
func (g *panicGuard) contain(ctx context.Context, where string, err *error) {
	value := recover()
	if value == nil {
		return
	}
	if _, fatal := value.(storage.FatalPanic); fatal {
		panic(value)
	}
	g.report(where, value)
	if e, _ := ctx.Value(effectsKey{}).(*effects); e != nil && e.applied.Load() {
		e.unknown.Store(true) // the call took effect, but has no result
	}
	*err = &Rejected{Code: codes.Internal, Text: fmt.Sprintf(
		"%s panicked: %v (the stack trace is in the log of member %q)", where, value, g.member)}
}

func (g *panicGuard) report(where string, value any) {
	g.count.Inc()
	g.log.Error("recovered from a panic", "in", where, "panic", fmt.Sprint(value),
		"stack", string(debug.Stack()))
}

// containRequests reports the panics of HTTP handlers. The connection is closed, as usual in
// net/http, so that the client does not take a partial response for a complete one.
func (g *panicGuard) containRequests(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() {
			value := recover()
			if value == nil {
				return
			}
			if _, fatal := value.(storage.FatalPanic); fatal {
				go panic(value) // net/http would recover it
			}
			if value != http.ErrAbortHandler {
				g.report("HTTP handler "+r.Pattern, value)
			}
			panic(http.ErrAbortHandler)
		}()
		next.ServeHTTP(w, r)
	})
}

// containCall is an interceptor that fails a call whose handler panics.
func (g *panicGuard) containCall(
	ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
) (_ any, err error) {
	defer g.contain(ctx, info.FullMethod, &err)
	return handle(ctx, req)
}

// containStream is containCall for streams.
func (g *panicGuard) containStream(
	srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler,
) (err error) {
	defer g.contain(stream.Context(), info.FullMethod, &err)
	return handle(srv, stream)
}
