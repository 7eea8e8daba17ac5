package etcdhttp

import (
	"net/http"
	"slices"
	"strings"
)

// A member that cannot serve a request responds with 503, whereas a starting etcd does not respond
// at all. Some clients of the JSON gateway therefore try their next endpoint only after a network
// error, and would keep sending every request to the same member. They get a closed connection.
// All other clients keep the 503, which scripts and proxies rely on.

// networkFailoverAgents lists the User-Agent prefixes of such clients.
var networkFailoverAgents = []string{"Patroni/"}

// withFailover makes the clients of the JSON gateway leave a member that responds with 503.
func withFailover(handler http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, "/v3") || !needsNetworkError(r) {
			handler.ServeHTTP(w, r)
			return
		}
		filtered := &unavailableFilter{ResponseWriter: w}
		handler.ServeHTTP(filtered, r)
		if filtered.dropped {
			panic(http.ErrAbortHandler) // net/http closes the connection, and logs nothing
		}
	})
}

func needsNetworkError(r *http.Request) bool {
	return slices.ContainsFunc(networkFailoverAgents, func(agent string) bool {
		return strings.HasPrefix(r.UserAgent(), agent)
	})
}

// unavailableFilter drops a response with the status 503.
type unavailableFilter struct {
	http.ResponseWriter
	dropped bool
}

// WriteHeader implements http.ResponseWriter.
func (f *unavailableFilter) WriteHeader(status int) {
	if status == http.StatusServiceUnavailable {
		f.dropped = true
		return
	}
	f.ResponseWriter.WriteHeader(status)
}

// Write implements http.ResponseWriter.
func (f *unavailableFilter) Write(b []byte) (int, error) {
	if f.dropped {
		return len(b), nil
	}
	return f.ResponseWriter.Write(b)
}

// FlushError supports http.ResponseController.
func (f *unavailableFilter) FlushError() error {
	if f.dropped {
		return nil
	}
	return http.NewResponseController(f.ResponseWriter).Flush()
}

// Unwrap supports http.ResponseController.
func (f *unavailableFilter) Unwrap() http.ResponseWriter { return f.ResponseWriter }
