package etcdhttp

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
	// maxHTTP2Streams limits the in-flight requests on one HTTP/2 connection.
	maxHTTP2Streams = 1024
	// In net/http, an unread body consumes the connection's flow-control window, and by default one
	// body can consume all of it. With these sizes it takes 256 unread bodies.
	streamWindowBytes = 64 << 10
	connWindowBytes   = 16 << 20
)

// NewServer returns an HTTP server for the HTTP listener of a portmux.Port, or for any other
// listener. It serves HTTP/1.1 and HTTP/2 and does not perform TLS handshakes itself.
func NewServer(handler http.Handler, log *slog.Logger) *http.Server {
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	protocols.SetUnencryptedHTTP2(true)
	return portmux.ConfigureHTTP(&http.Server{
		Handler: withDrain(withFailover(handler)), ReadHeaderTimeout: headerTimeout,
		MaxHeaderBytes: maxHeaderBytes, IdleTimeout: idleTimeout,
		Protocols: protocols,
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams: maxHTTP2Streams, MaxReceiveBufferPerStream: streamWindowBytes,
			MaxReceiveBufferPerConnection: connWindowBytes,
		},
		ErrorLog:    slog.NewLogLogger(log.Handler(), slog.LevelDebug), // these are client errors
		ConnContext: closeOnDrain,
	})
}
