package etcdhttp

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/api/etcd"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// JoinGate rejects HTTP requests for data until the member has joined its cluster after startup, so
// that clients and load balancers fail over to another member immediately. A nil JoinGate rejects
// nothing.
type JoinGate struct {
	// Joined is closed when the member has joined.
	Joined <-chan struct{}
	// Expected is the time by which a member normally has joined. Until then, requests wait instead
	// of failing.
	Expected time.Time
}

// await waits until Expected at the latest, and reports whether the member has joined.
func (g *JoinGate) await(ctx context.Context) bool {
	if g.isOpen() {
		return true
	}
	ctx, cancel := context.WithDeadline(ctx, g.Expected)
	defer cancel()
	return wait.On(ctx, g.Joined)
}

func (g *JoinGate) isOpen() bool {
	if g == nil {
		return true
	}
	return wait.IsClosed(g.Joined)
}

// admitCall returns an error if a JSON gateway call must be rejected. Browser requests are
// admitted, because the console must be able to show the member's local data.
func (g *JoinGate) admitCall(ctx context.Context, method string, req any) error {
	if g.isOpen() || etcd.ServedBeforeJoin(method, req) || isFromBrowser(ctx) || g.await(ctx) {
		return nil
	}
	return etcd.ErrNotJoined
}

// AwaitFor reports whether r is for the JSON gateway or needs current keys, and the member has
// joined by Expected. It does not delay any other request.
func (g *JoinGate) AwaitFor(r *http.Request) bool {
	return (strings.HasPrefix(r.URL.Path, "/v3") || needsCurrentKeys(r)) && g.await(r.Context())
}

// needsCurrentKeys reports whether r is for the keys of the REST API, and lacks ?stale, which
// explicitly accepts stale data.
func needsCurrentKeys(r *http.Request) bool {
	return strings.HasPrefix(r.URL.Path, "/kv/") && !r.URL.Query().Has("stale")
}

// REST applies the gate to the REST API.
func (g *JoinGate) REST(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if g.isOpen() || !needsCurrentKeys(r) || g.await(r.Context()) {
			next.ServeHTTP(w, r)
			return
		}
		message := strings.TrimPrefix(memberspb.NotJoinedMessage, "etcdserver: ")
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Retry-After", "1")
		w.WriteHeader(http.StatusServiceUnavailable)
		fmt.Fprintf(w, `{"error":"no_leader","message":%s}`+"\n",
			jsonString(message+"; add ?stale to read possibly outdated data"))
	})
}

// Member applies the gate to the health checks of m, so that a member that reports readiness also
// admits clients. Serializable checks, which decide liveness, are not affected.
func (g *JoinGate) Member(m Member) Member { return gatedMember{m, g} }

type gatedMember struct {
	Member
	gate *JoinGate
}

// Healthy implements Member.
func (m gatedMember) Healthy(ctx context.Context, serializable bool) error {
	err := m.Member.Healthy(ctx, serializable)
	if err == nil && !serializable && !m.gate.await(ctx) {
		return etcd.ErrNotJoined
	}
	return err
}
