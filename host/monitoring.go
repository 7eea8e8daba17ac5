package host

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/kvorum/kvorum/replica"
)

// Monitoring returns the handler of two paths, which the member's port also serves:
//
//   - /metrics has the Prometheus metrics; see Metrics.
//   - /readyz responds with 200 if WaitReady and a linearizable read succeed within a second, or a
//     longer election timeout. Otherwise it responds with 503 and the reason.
//
// Add it to an HTTP server of the application, or set Config.MonitoringListen.
func (m *Member) Monitoring() http.Handler {
	mux := http.NewServeMux()
	m.registerMonitoring(mux)
	return mux
}

// registerMonitoring adds the member's paths to the application's handlers.
func (m *Member) registerMonitoring(mux *http.ServeMux) {
	m.registerReadiness(mux)
	const own = "GET /metrics"
	switch patternOf(mux, "/metrics") {
	case own:
		m.cfg.Logger.Info("the application's handler replaces the member's /metrics; to serve " +
			"both, register the application's collectors with Member.Metrics instead")
		return
	case "/metrics":
		// Existing programs are monitored through the member's metrics, so those take precedence.
		m.cfg.Logger.Warn("the application's handler for /metrics receives no GET requests, " +
			"because the member serves that path; register the application's collectors with " +
			"Member.Metrics, or use the pattern \"GET /metrics\" to replace the member's metrics")
	}
	mux.Handle(own, m.metrics.handler())
}

// registerReadiness yields to any handler of the application, to which the path may be a key.
func (m *Member) registerReadiness(mux *http.ServeMux) {
	if patternOf(mux, "/readyz") != "" {
		return
	}
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) {
		if err := m.checkReady(r.Context()); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		_, _ = io.WriteString(w, "ok\n")
	})
}

// patternOf returns the pattern that matches a GET request for path, or "".
func patternOf(mux *http.ServeMux, path string) string {
	_, pattern := mux.Handler(&http.Request{Method: http.MethodGet, URL: &url.URL{Path: path}})
	return strings.Join(strings.Fields(pattern), " ")
}

func (m *Member) checkReady(ctx context.Context) error {
	if !m.servers.calls.enter() {
		return replica.ErrStopped // the member is shutting down
	}
	defer m.servers.calls.leave()
	ctx, cancel := context.WithTimeout(ctx, m.cfg.stallTimeout())
	defer cancel()
	if err := m.WaitReady(ctx); err != nil {
		return err
	}
	return m.readBarrier(ctx)
}
