package etcdhttp

import (
	"context"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// RemovalGate keeps HTTP writes away from a member that is about to be removed. HTTP/1.1 cannot
// send a client to another server, but a rejected write is safe to retry there, unlike one that the
// removal interrupts. The zero value is open. It is safe for concurrent use.
type RemovalGate struct {
	until    atomic.Pointer[time.Time]
	inFlight atomic.Int64
}

// removalBody is an error in the formats of both the REST API and the JSON gateway.
const removalBody = `{"error":"stopped","code":14,"message":` +
	`"not applied: this member is being removed; retry with another endpoint"}` + "\n"

// Close rejects writes for a period, and waits until those in flight have finished or ctx is done.
func (g *RemovalGate) Close(ctx context.Context, period time.Duration) {
	g.until.Store(new(time.Now().Add(period)))
	for g.inFlight.Load() > 0 && wait.For(ctx, time.Millisecond) {
	}
}

// Handler applies the gate to the requests that can change keys.
func (g *RemovalGate) Handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		path := strings.TrimPrefix(r.URL.Path, consoleGatewayPrefix)
		if r.Method == http.MethodGet || r.Method == http.MethodHead ||
			!strings.HasPrefix(strings.TrimPrefix(path, "/v3"), "/kv/") {
			next.ServeHTTP(w, r)
			return
		}
		g.inFlight.Add(1) // before the check, so that Close cannot miss this request
		defer g.inFlight.Add(-1)
		if until := g.until.Load(); until == nil || !time.Now().Before(*until) {
			next.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Connection", "close") // a load balancer then selects another member
		w.Header().Set("Retry-After", "1")
		w.WriteHeader(http.StatusServiceUnavailable)
		_, _ = io.WriteString(w, removalBody)
	})
}
