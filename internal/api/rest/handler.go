package rest

import (
	"log/slog"
	"net/http"
	"strings"

	"github.com/kvorum/kvorum/internal/member/admission"
)

// New returns the handler for /kv/ on the client port. It responds to all other paths with 404.
func New(m *Member, log *slog.Logger) http.Handler {
	kv := &kvHandler{member: m, watches: admission.NewPool("REST watches", maxWatches), log: log}
	return WithCaller(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.EscapedPath(), kvPath) {
			kv.ServeHTTP(w, r)
			return
		}
		writeError(w, &apiError{
			http.StatusNotFound, "not_found",
			"no such path: expected /kv/<key>, /health or /version, or /console/ in a browser",
		})
	}))
}
