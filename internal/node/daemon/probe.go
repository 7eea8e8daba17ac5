package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strings"
	"sync/atomic"

	"github.com/kvorum/kvorum/internal/api/etcdhttp"
	"github.com/kvorum/kvorum/internal/node"
)

// An image's health check has neither the member's addresses nor credentials. In the images, the
// member therefore also serves /livez and /readyz on an abstract Unix socket, which needs no
// writable directory.

const (
	// probeVariable enables the socket.
	probeVariable = "KVORUM_CONTAINER_PROBES"
	maxProbeBytes = 4 << 10
)

// ErrNoProbeSocket is returned by Probe if no member serves the socket.
var ErrNoProbeSocket = errors.New("no member is running in this container")

// probeSocket returns a name that differs between containers, even if they share a network.
func probeSocket() string {
	namespace, _ := os.Readlink("/proc/self/ns/pid") // empty without /proc
	return "@kvorum-probes-" + namespace
}

// probeServer serves the socket. It is safe for concurrent use.
type probeServer struct{ member atomic.Pointer[node.Node] }

func (p *probeServer) start(log *slog.Logger) (stop func()) {
	if os.Getenv(probeVariable) != "true" {
		return func() {}
	}
	listener, err := net.Listen("unix", probeSocket())
	if err != nil {
		log.Warn("failed to serve the container's health check", "error", err)
		return func() {}
	}
	server, done := etcdhttp.NewServer(p, log), make(chan error)
	go func() { done <- server.Serve(listener) }()
	return func() {
		_ = server.Close()
		<-done
	}
}

func (p *probeServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if member := p.member.Load(); member != nil {
		member.ServeProbe(w, r)
		return
	}
	http.Error(w, "the member is not running: see its log", http.StatusServiceUnavailable)
}

// Probe requests /livez or /readyz from the member in this container.
func Probe(ctx context.Context, path string) error {
	transport := &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, "unix", probeSocket())
			if err != nil {
				return nil, fmt.Errorf("%w: %w", ErrNoProbeSocket, err)
			}
			return conn, nil
		},
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://localhost"+path, nil)
	if err != nil {
		return err
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusOK {
		return nil
	}
	reason, _ := io.ReadAll(io.LimitReader(resp.Body, maxProbeBytes))
	return fmt.Errorf("%s failed: %s", path, strings.TrimSpace(string(reason)))
}
