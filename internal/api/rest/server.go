package rest

import (
	"log/slog"
	"net/http"
	"time"

	"github.com/kvorum/kvorum/internal/api/portmux"
)

// Connection limits.
const (
	// headerTimeout and maxHeaderBytes limit the request headers. idleTimeout limits the time
	// between requests.
	headerTimeout  = 10 * time.Second
	maxHeaderBytes = 64 << 10
	idleTimeout    = 5 * time.Minute
)

// NewServer returns an HTTP server for handler with this package's connection limits.
func NewServer(handler http.Handler, log *slog.Logger) *http.Server {
	return portmux.ConfigureHTTP(&http.Server{
		Handler: handler, ReadHeaderTimeout: headerTimeout, MaxHeaderBytes: maxHeaderBytes,
		IdleTimeout: idleTimeout,
		ErrorLog:    slog.NewLogLogger(log.Handler(), slog.LevelWarn),
	})
}
