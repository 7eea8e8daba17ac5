package etcdhttp

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/health"
)

// Waiting describes why a member is not serving yet.
type Waiting struct {
	Reason string
	// Remedy is what an operator can do, or "" if waiting is enough.
	Remedy string
	// Again is the Retry-After delay for a member that is making progress on its own. It is 0 for a
	// member that is waiting for other members.
	Again time.Duration
}

// String returns the reason, followed by the remedy.
func (w Waiting) String() string {
	if w.Remedy == "" {
		return w.Reason
	}
	return w.Reason + ": " + w.Remedy
}

// NewWaiting returns the health handler of a member that is still starting. It reports the member
// as live, because a restart would not help, but not as ready. All other requests go to others.
func NewWaiting(why func() Waiting, others http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch now := why(); {
		case r.URL.Path == "/livez" && (r.Method == http.MethodGet || r.Method == http.MethodHead):
			fmt.Fprintln(w, "ok")
		case strings.HasPrefix(r.URL.Path, "/readyz"):
			if now.Again > 0 {
				w.Header().Set("Retry-After", strconv.Itoa(int(now.Again.Seconds())))
			}
			http.Error(w, now.String(), http.StatusServiceUnavailable)
		case r.URL.Path == "/health":
			w.Header().Set(health.WaitingHeader, "true")
			http.Error(w, `{"health":"false","reason":`+jsonString(now.String())+`}`,
				http.StatusServiceUnavailable)
		default:
			others.ServeHTTP(w, r)
		}
	})
}
