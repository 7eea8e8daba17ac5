package node

import (
	"context"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/api/etcdhttp"
	"github.com/kvorum/kvorum/internal/api/portmux"
	"github.com/kvorum/kvorum/internal/util/netutil"
)

// startupHandler serves HTTP on a set of ports before the member is running. Afterward, it forwards
// requests to the regular handler.
type startupHandler struct {
	server  *http.Server
	handler atomic.Pointer[http.Handler]
	wait    sync.WaitGroup // tracks the serving goroutines, which exit on close
	// waiting is canceled by the first call to switchTo.
	waiting context.Context
	wake    context.CancelFunc
}

// newStartupHandler starts serving HTTP on the ports. It calls early to build the handler to use
// during startup. That handler may pass a request on to running, which blocks until the member is
// running.
func newStartupHandler(
	ports []*portmux.Port, early func(running http.Handler) http.Handler, log *slog.Logger,
) *startupHandler {
	d := &startupHandler{}
	d.waiting, d.wake = context.WithCancel(context.Background())
	handler := early(http.HandlerFunc(d.serveLater))
	d.handler.Store(&handler)
	d.server = etcdhttp.NewServer(d, log)
	for _, p := range ports {
		d.wait.Go(func() { _ = d.server.Serve(p.HTTP()) })
	}
	return d
}

// ServeHTTP calls the current handler.
func (d *startupHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	(*d.handler.Load()).ServeHTTP(w, r)
}

// serveLater waits until the member is running and then calls the regular handler.
func (d *startupHandler) serveLater(w http.ResponseWriter, r *http.Request) {
	select {
	case <-d.waiting.Done():
		d.ServeHTTP(w, r)
	case <-r.Context().Done():
	}
}

// switchTo replaces the handler and unblocks waiting requests.
func (d *startupHandler) switchTo(handler http.Handler) {
	d.handler.Store(&handler)
	d.wake()
}

// close stops the server. It may be called more than once.
func (d *startupHandler) close() {
	_ = d.server.Close()
	d.switchTo(http.HandlerFunc(notRunning)) // fail the requests that are still waiting
	d.wait.Wait()
}

func notRunning(w http.ResponseWriter, _ *http.Request) {
	http.Error(w, "the member has not started yet", http.StatusServiceUnavailable)
}

// peerStartupMux returns the routes that the peer ports serve until the member is running.
func (l *listeners) peerStartupMux(log *slog.Logger) *http.ServeMux {
	if l.peerMux == nil {
		l.peerMux = http.NewServeMux()
		l.peerMux.HandleFunc("/", notRunning)
		guarded := l.peerGate.handler(netutil.GuardOrigin(l.peerMux))
		l.peerStartup = newStartupHandler(l.peerPorts,
			func(http.Handler) http.Handler { return guarded }, log)
	}
	return l.peerMux
}

// serveProbes serves health probes on the client and metrics ports during a slow startup. The
// responses show that the member is alive, and why it is not ready. Later calls only update the
// reason.
func (l *listeners) serveProbes(why etcdhttp.Waiting, log *slog.Logger) {
	l.why.Store(&why)
	if l.clientStartup != nil {
		return
	}
	waiting := func(running http.Handler) http.Handler {
		return etcdhttp.NewWaiting(func() etcdhttp.Waiting { return *l.why.Load() }, running)
	}
	l.clientStartup = newStartupHandler(l.clientPorts, waiting, log)
	l.metricsStartup = newStartupHandler(l.metricsPorts, waiting, log)
}

// ServeProbes serves health probes for a member that cannot be opened yet, until stop is called.
// The peer ports stay closed, so that other members and a recovery treat the member as stopped.
func (c Config) ServeProbes(reason string) (stop func(), err error) {
	c = c.withDefaults()
	clientTLS, peerTLS, err := c.loadTLS(time.Now())
	if err != nil {
		return nil, err
	}
	c.Peers, c.REST, c.ClientListeners, c.PeerListeners = nil, nil, nil, nil
	c.Server.Controller = c.Server.NewController()
	l, err := listen(&c, clientTLS, peerTLS)
	if err != nil {
		return nil, err
	}
	l.split(noTenants{})
	l.serveProbes(etcdhttp.Waiting{Reason: reason}, c.Server.Logger)
	return l.close, nil
}

// startupHandlers returns the startup handlers that have been created.
func (l *listeners) startupHandlers() (out []*startupHandler) {
	for _, d := range []*startupHandler{l.peerStartup, l.clientStartup, l.metricsStartup} {
		if d != nil {
			out = append(out, d)
		}
	}
	return out
}
