package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/test/bufconn"

	"github.com/kvorum/kvorum/internal/api/console"
	"github.com/kvorum/kvorum/internal/api/etcd"
	"github.com/kvorum/kvorum/internal/api/etcdhttp"
	"github.com/kvorum/kvorum/internal/api/grpcserver"
	"github.com/kvorum/kvorum/internal/api/portmux"
	"github.com/kvorum/kvorum/internal/api/raftadmin"
	"github.com/kvorum/kvorum/internal/api/rest"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/internal/telemetry/diagnostics"
	"github.com/kvorum/kvorum/internal/telemetry/metrics"
	"github.com/kvorum/kvorum/internal/telemetry/tracing"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// httpDrainTimeout is how long in-flight HTTP requests may take to complete during shutdown. A
// limit is needed because HTTP streams stay open until the client closes them.
const httpDrainTimeout = 300 * time.Millisecond

// inProcessBytes is the buffer size of an in-process connection in each direction.
const inProcessBytes = 256 << 10

// traceFlushTimeout limits the export of the remaining traces during shutdown.
const traceFlushTimeout = 200 * time.Millisecond

// servers holds the network servers of a node: gRPC and HTTP on the client URLs, HTTP on the peer
// and metrics URLs, and raftexample's HTTP API on its own URLs.
type servers struct {
	log         *slog.Logger
	listeners   *listeners
	ports       []*portmux.Port
	grpc        *grpcserver.Server
	services    *etcd.Services
	draining    *etcd.Draining
	admin       *raftadmin.Service
	https       []*http.Server
	writes      etcdhttp.Writes
	monitoring  http.Handler
	inProcess   *bufconn.Listener // for the gateway and Node.DialInside
	gateway     *grpc.ClientConn  // nil if the gateway is disabled
	metrics     *metrics.Metrics
	diagnostics *diagnostics.Recorder
	guards      guards
	tracing     *tracing.Tracing // nil if tracing is disabled
	// failed receives the error of the first server that stops unexpectedly.
	failed chan error
	// wait tracks the serving goroutines, which exit on close.
	wait sync.WaitGroup
}

// startServers serves a member on the listeners and takes ownership of them. stop requests a
// graceful shutdown of the node.
func startServers(
	cfg *Config, server *member.Server, machine tenants, listeners *listeners,
	meter *metrics.Metrics, diag *diagnostics.Recorder, stop func(),
) (*servers, error) {
	log := cfg.Server.Logger
	gate, joined := startAuthGate(cfg, server, machine.Joined(server))
	d := &servers{
		log: log, listeners: listeners, metrics: meter, diagnostics: diag,
		draining: etcd.NewDraining(), failed: make(chan error, 1),
		guards: newGuards(server, joined),
	}
	traced, err := d.openTracing(cfg.Tracing)
	if err != nil {
		return nil, err
	}
	d.grpc = d.newGRPCServer(cfg, server, gate, traced)
	d.services = etcd.Register(d.grpc, etcd.MemberOf(server))
	d.admin = raftadmin.Register(d.grpc, raftadmin.Config{
		Member: newAdminMember(server), Health: d.services.Health(), Stop: stop,
		OnShutdown: server.Auth.Audit.RecordShutdown,
	})
	pages, page := webConfig(cfg, server, meter, diag)
	machine.Register(server, d, &pages, &page)
	meter.Services(d.grpc.GetServiceInfo())
	meter.Watch(server)
	meter.RecordHistory(server)
	diag.Shared = cfg.Server.SharesMachine
	diag.Follow(server.Local)
	server.Reports.ServeReport(monitor.BundleReport, d.bundleReporter(cfg, server))
	d.inProcess = bufconn.Listen(inProcessBytes)
	pages.Console = console.New(console.MemberOf(server), page)
	pages.Member = d.guards.join.Member(server.Local)
	pages.LogPosition = server.Monitor.LogPosition
	if cfg.HTTP.Gateway {
		if d.gateway, err = etcdhttp.Dial(d.inProcess); err != nil {
			return nil, fmt.Errorf("failed to connect the gateway: %w", err)
		}
		pages.Gateway = d.gateway
	}
	handler, err := d.guards.clientHandler(pages)
	if err != nil {
		return nil, err
	}
	handler = d.writes.Track(handler)
	handler = gate.handler(handler, d.guards.join)
	if len(listeners.httpClient) == 0 { // otherwise the client URLs serve only gRPC
		d.grpc.HandleHTTP(handler)
	}
	d.serve(d.inProcess, d.grpc.Serve)
	peerHandler := etcdhttp.NewPeer(pages)
	if cfg.HTTP.Embedded {
		peerHandler = withPeerJoin(server, peerHandler)
	}
	client, monitoring, peer := etcdhttp.NewServer(handler, log),
		etcdhttp.NewServer(etcdhttp.NewMonitoring(pages),
			log),
		etcdhttp.NewServer(listeners.peerGate.handler(server.PeerHandler(peerHandler)), log)
	example := rest.NewRaftexample(rest.MemberOf(server))
	guarded := d.writes.Track(etcdhttp.Guard(pages, d.guards.http.Limit(example)))
	plain := rest.NewServer(gate.handler(guarded, d.guards.join), log)
	d.monitoring = monitoring.Handler
	d.https = []*http.Server{client, monitoring, peer, plain}
	for _, p := range listeners.clientPorts {
		d.serve(p.GRPC(), d.grpc.Serve)
	}
	d.serveHTTP(listeners.clientPorts, listeners.clientStartup, client)
	d.serveHTTP(listeners.metricsPorts, listeners.metricsStartup, monitoring)
	// Serve only HTTP on the peer ports; the member itself serves their gRPC traffic.
	d.serveHTTP(listeners.peerPorts, listeners.peerStartup, peer)
	d.serveHTTP(listeners.restPorts, nil, plain)
	return d, nil
}

// serveHTTP serves HTTP on the ports. If a startup handler already serves them, it switches that
// handler over instead.
func (d *servers) serveHTTP(ports []*portmux.Port, early *startupHandler, server *http.Server) {
	d.ports = append(d.ports, ports...)
	if early != nil {
		early.switchTo(server.Handler)
		d.https = append(d.https, early.server)
		return
	}
	for _, p := range ports {
		d.serve(p.HTTP(), server.Serve)
	}
}

// newGRPCServer creates the gRPC server on which the services are registered.
func (d *servers) newGRPCServer(
	cfg *Config, server *member.Server, gate *authGate, traced stats.Handler,
) *grpcserver.Server {
	return etcd.NewServer(etcd.MemberOf(server), etcd.Options{
		Settings: cfg.GRPC, MaxRequestBytes: server.Local.MaxRequestBytes(),
		Unary: []grpc.UnaryServerInterceptor{d.metrics.Unary, d.draining.Unary},
		Stream: []grpc.StreamServerInterceptor{d.metrics.Stream, d.draining.Stream,
			d.diagnostics.Stream},
		Stats: traced, Log: etcd.NewRequestLog(d.log, cfg.Server.Tuning.WarnRequest,
			d.diagnostics),
		Observer: d.metrics, Count: d.metrics.Count, Credentials: portmux.Credentials(),
		Logger: d.log, Locked: gate.isClosed,
		// A logical cluster's port routes clients to any of its members.
		PermanentLearner: cfg.Entry.Join.Learner || cfg.tenant != "",

		Admission: server.Admission, Joined: d.guards.join.Joined, Outage: server.Integrity.Outage,
		CutOff: func() bool {
			limit := local.LeaderlessElections * server.Local.ElectionTimeout()
			isLeaderless := !server.Local.HasLeader() && d.diagnostics.LeaderlessFor() > limit
			return isLeaderless || server.Disk.IsFullAlone()
		},
	})
}

// webConfig returns the configuration of the HTTP endpoints, and that of their console.
func webConfig(
	c *Config, server *member.Server, meter *metrics.Metrics, diag *diagnostics.Recorder,
) (etcdhttp.Config, console.Config) {
	page := console.Config{ReadOnly: c.HTTP.ConsoleReadOnly, Notes: diag, History: meter.History}
	page.Logger, page.Logical = c.Server.Logger, c.tenant
	if c.Up != nil && c.tenant == "" {
		page.Up = c.Up
	}
	if c.Server.Archive != nil {
		page.Archive = c.Server.Archive.Store
		page.ArchiveURL, page.ArchiveSealed = c.HTTP.ArchiveURL, c.HTTP.ArchiveEncrypted
	}
	return etcdhttp.Config{
		Settings: c.HTTP.Settings, MaxRequestBytes: server.Local.MaxRequestBytes(),
		Shared: c.Server.SharesMachine, Other: rest.New(rest.MemberOf(server), c.Server.Logger),
		Metrics: meter.Handler(), Checks: meter, Migration: server.Monitor.MigrationStatus,
		Pprof: c.HTTP.Profiler, Logger: c.Server.Logger,
	}, page
}

func (d *servers) serve(listener net.Listener, serve func(net.Listener) error) {
	d.wait.Go(func() {
		err := serve(listener)
		if err == nil || errors.Is(err, http.ErrServerClosed) ||
			errors.Is(err, grpc.ErrServerStopped) || errors.Is(err, net.ErrClosed) {
			return
		}
		select {
		case d.failed <- fmt.Errorf("failed to serve clients at %s: %w", listener.Addr(), err):
		default:
		}
	})
}

// logServing logs the client and metrics addresses. It is called once the member is ready.
func (d *servers) logServing() {
	if !d.listeners.hasSockets {
		return // a logical cluster has no sockets of its own
	}
	for _, p := range d.listeners.clientPorts {
		d.log.Info("serving client traffic", "address", p.HTTP().Addr().String(),
			"protocols", p.Protocols().String())
	}
	for _, p := range d.listeners.metricsPorts {
		d.log.Info("serving metrics", "address", p.HTTP().Addr().String())
	}
	for _, p := range d.listeners.restPorts {
		d.log.Info("serving client traffic", "address", p.HTTP().Addr().String(),
			"protocols", "raftexample's HTTP")
	}
}

// logServingAsEtcd logs the messages of a starting etcd that test harnesses wait for, such as the
// etcd module of Testcontainers.
func (d *servers) logServingAsEtcd() {
	d.log.Info("grpc service status changed", "service", "", "status", "SERVING")
	for _, p := range d.listeners.clientPorts {
		address := p.HTTP().Addr().String()
		if p.AcceptsPlaintext() {
			d.log.Info("serving client traffic insecurely; this is strongly discouraged!",
				"address", address)
		}
		if p.AcceptsTLS() {
			d.log.Info("serving client traffic securely", "address", address)
		}
	}
}

// stopClients stops accepting client connections and terminates all gRPC requests. In-flight
// requests have drainMax to complete, and clients are told to reconnect elsewhere. Peer traffic
// continues. It may be called more than once.
func (d *servers) stopClients(drainMax time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), drainMax)
	defer cancel()
	drained := make(chan struct{})
	d.wait.Go(func() {
		defer close(drained)
		d.drain(ctx)
	})
	if !wait.On(ctx, drained) && drainMax != 0 { // 0 requests an immediate stop
		d.log.Warn("timed out draining in-flight requests; canceling them", "after", drainMax)
	}
	d.grpc.Stop()
}

// close disconnects the clients, stops all servers, and waits for their goroutines. It may be
// called more than once.
func (d *servers) close() {
	d.stopClients(0)
	d.admin.Close()
	if d.gateway != nil {
		_ = d.gateway.Close()
	}
	for _, s := range d.https {
		_ = s.Close()
	}
	for _, p := range d.ports {
		_ = p.Close()
	}
	for _, early := range d.listeners.startupHandlers() {
		early.close()
	}
	d.wait.Wait()
	d.metrics.Close()
	d.diagnostics.Close()
	d.closeTracing()
}

// drain closes client connections without failing requests. It stops accepting connections first,
// because the first request on a new connection would otherwise fail. It then ends the streams that
// would never complete, and closes each connection once its requests are done.
func (d *servers) drain(ctx context.Context) {
	d.closeClientPorts()
	d.draining.Begin()
	var wg sync.WaitGroup
	wg.Go(d.grpc.GracefulStop)
	for _, s := range d.https {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, httpDrainTimeout)
			defer cancel()
			_ = s.Shutdown(ctx)
		})
	}
	wg.Wait()
}

// closeClientPorts refuses new client connections, and keeps the established ones.
func (d *servers) closeClientPorts() {
	for _, p := range d.listeners.clientPorts {
		_ = p.Drain()
	}
}

// openTracing starts tracing and returns the gRPC stats handler that records requests. It returns
// nil if cfg is nil.
func (d *servers) openTracing(cfg *tracing.Config) (stats.Handler, error) {
	if cfg == nil {
		return nil, nil
	}
	to := *cfg
	to.Logger = d.log
	t, err := tracing.New(context.Background(), to)
	if err != nil {
		return nil, usage.Errorf("--enable-distributed-tracing: %w", err)
	}
	d.tracing = t
	return t.Handler(), nil
}

// closeTracing exports the remaining traces, if the collector is reachable.
func (d *servers) closeTracing() {
	if d.tracing == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), traceFlushTimeout)
	defer cancel()
	if err := d.tracing.Close(ctx); err != nil {
		d.log.Warn("failed to export the remaining traces", "error", err)
	}
}
