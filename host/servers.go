package host

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"

	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/host/internal/session"
	"github.com/kvorum/kvorum/internal/api/portmux"
	"github.com/kvorum/kvorum/internal/api/raftadmin"
	"github.com/kvorum/kvorum/internal/api/raftadmin/raftadminpb"
	"github.com/kvorum/kvorum/internal/util/protoreg/describe"
	"github.com/kvorum/kvorum/replica"
)

const (
	// drainTimeout is how long Close waits for calls in flight.
	drainTimeout = 5 * time.Second
	// flushTimeout is how long Close then waits for their responses to be sent.
	flushTimeout = 200 * time.Millisecond
	// readHeaderTimeout limits the time to read the headers of an HTTP/1 request.
	readHeaderTimeout = 10 * time.Second
)

// LeaderHealth is the health service name that always reports SERVING on the leader only.
const LeaderHealth = raftadminpb.LeaderHealth

// requestOverheadBytes is the allowance for the parts of a request other than the command.
const requestOverheadBytes = 1 << 20

// servers holds the gRPC and HTTP servers of all ports.
type servers struct {
	grpc []*grpc.Server
	http []*http.Server
	// clientPort and monitoring are nil unless they are configured.
	clientPort *portmux.Port
	monitoring net.Listener
	// admin also publishes leadership in the health service.
	admin *raftadmin.Service
	wait  sync.WaitGroup
	calls gate
	// trailers shortens the errors that a client could not receive.
	trailers trailerLimits
	// hasAPI is set if the application has gRPC services or HTTP handlers of its own.
	hasAPI bool
	// handlers is the server of the application's HTTP handlers, or nil.
	handlers *http.Server
	// displacedHealth is the member's health service if the application has registered another.
	displacedHealth *health.Server
}

// serve starts the servers.
func (m *Member) serve() {
	d, opts := &m.servers, m.serverOptions()
	leaderHealth{m}.SetServingStatus("", healthpb.HealthCheckResponse_NOT_SERVING)
	app, mux := grpc.NewServer(opts...), http.NewServeMux()
	if m.cfg.Services != nil {
		m.cfg.Services(m, app)
	}
	if m.cfg.HTTPHandlers != nil {
		m.cfg.HTTPHandlers(m, mux)
	}
	d.hasAPI = m.cfg.HTTPHandlers != nil || hasOwnService(app)
	own, ownMux := app, mux
	if d.clientPort != nil {
		own, ownMux = grpc.NewServer(opts...), http.NewServeMux()
		m.registerClientService(app)
		m.registerReadiness(mux)
	}
	hostpb.RegisterHostServer(own, service{m: m})
	hostpb.RegisterBackupServer(own, backupService{m: m})
	d.admin = raftadmin.Register(own, raftadmin.Config{
		Member: admin{m}, Health: leaderHealth{m}, Stop: func() { go m.Close() },
	})
	m.registerMonitoring(ownMux)
	d.registerHealth(app, m.health)
	web := m.servePort(cmp.Or(d.clientPort, m.port), app, mux)
	if m.cfg.HTTPHandlers != nil {
		d.handlers = web
	}
	if d.clientPort != nil {
		d.registerHealth(own, m.health)
		m.servePort(m.port, own, ownMux)
	}
	if d.monitoring != nil {
		m.serveHTTP(d.monitoring, m.Monitoring())
	}
}

func (m *Member) serverOptions() []grpc.ServerOption {
	meter, sessions := m.metrics, &session.Interceptor{Origin: m.groupIDs}
	m.servers.trailers.TransportCredentials = portmux.Credentials()
	return append([]grpc.ServerOption{
		grpc.Creds(&m.servers.trailers),
		grpc.MaxRecvMsgSize(cmp.Or(m.cfg.Limits.CommandBytes, replica.DefaultCommandBytes) +
			requestOverheadBytes),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{
			MinTime: 5 * time.Second, PermitWithoutStream: true,
		}),
		grpc.ChainUnaryInterceptor(meter.unary, m.servers.reportOutcome, m.servers.admitCall,
			m.authorizeCall, m.checkGroupOfCall, m.redirectCall, sessions.Intercept,
			m.panics.containCall),
		grpc.ChainStreamInterceptor(m.servers.trailers.fitStream, m.checkGroupOfStream,
			m.redirectStream, m.panics.containStream, m.servers.watchHealth),
	}, m.cfg.ServerOptions...)
}

func (m *Member) servePort(port *portmux.Port, s *grpc.Server, h http.Handler) *http.Server {
	describe.Register(s)
	m.servers.grpc = append(m.servers.grpc, s)
	m.servers.wait.Go(func() { m.logServeError(s.Serve(port.GRPC())) })
	return m.serveHTTP(port.HTTP(), h)
}

func (m *Member) serveHTTP(l net.Listener, h http.Handler) *http.Server {
	s := newHTTPServer(allowOrigins(m.cfg.AllowedOrigins, m.panics.containRequests(h)))
	m.servers.http = append(m.servers.http, s)
	m.servers.wait.Go(func() { m.logServeError(s.Serve(l)) })
	return s
}

func newHTTPServer(h http.Handler) *http.Server {
	return portmux.ConfigureHTTP(&http.Server{Handler: h, ReadHeaderTimeout: readHeaderTimeout})
}

func (m *Member) logServeError(err error) {
	if err != nil && !errors.Is(err, http.ErrServerClosed) && m.ctx.Err() == nil {
		m.cfg.Logger.Error("server stopped accepting connections", "error", err)
	}
}

// drain rejects new unary calls and HTTP requests, and waits for those in flight. It does not
// wait for streams, because a health watch never ends.
func (d *servers) drain() {
	ctx, cancel := context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	var requests sync.WaitGroup
	defer requests.Wait()
	if d.handlers != nil {
		requests.Go(func() { _ = d.handlers.Shutdown(ctx) }) // close ends the remaining requests
	}
	if ended := d.calls.close(); ended != nil {
		select {
		case <-ended:
		case <-ctx.Done():
		}
	}
	for _, s := range d.grpc {
		requests.Go(func() {
			late := time.AfterFunc(flushTimeout, s.Stop)
			defer late.Stop()
			s.GracefulStop()
		})
	}
}

// gate counts calls in flight and rejects new ones once it is closed.
type gate struct {
	mu     sync.Mutex
	inside int
	ended  chan struct{} // non-nil after close; closed when the last call leaves
}

// close rejects further calls. It returns a channel that is closed when the calls in flight have
// finished, or nil if there are none.
func (g *gate) close() <-chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.ended = make(chan struct{})
	if g.inside == 0 {
		return nil
	}
	return g.ended
}

func (g *gate) enter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ended != nil {
		return false
	}
	g.inside++
	return true
}

func (g *gate) leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.inside--; g.inside == 0 && g.ended != nil {
		close(g.ended)
	}
}

// admitCall is an interceptor that rejects calls while the member shuts down. It also applies
// checkHealth.
func (d *servers) admitCall(
	ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
) (any, error) {
	if !d.calls.enter() {
		return nil, &outcome{replica.ErrStopped, false}
	}
	defer d.calls.leave()
	if resp := d.checkHealth(ctx, req); resp != nil {
		return resp, nil
	}
	return handle(ctx, req)
}

func (d *servers) close() {
	if d.admin != nil {
		d.admin.Close()
	}
	for _, s := range d.grpc {
		s.Stop()
	}
	for _, s := range d.http {
		_ = s.Close()
	}
	if d.clientPort != nil {
		_ = d.clientPort.Close()
	}
	if d.monitoring != nil {
		_ = d.monitoring.Close()
	}
	d.wait.Wait()
}
