package node

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/kvorum/kvorum/internal/api/etcdhttp"
	"github.com/kvorum/kvorum/internal/api/portmux"
	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/util/fdlimit"
	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// listeners are the open sockets of a member.
type listeners struct {
	client, httpClient, peer, metrics, rest []net.Listener
	// hasSockets is false in a logical cluster, whose machine accepts the connections.
	hasSockets bool
	// The ports wrap the sockets above, and are created once all sockets are open.
	clientPorts, peerPorts, metricsPorts, restPorts []*portmux.Port
	// If not nil, these handlers are already serving HTTP on their ports.
	peerStartup, clientStartup, metricsStartup *startupHandler
	// peerGate guards the peer ports. It is nil if there are none.
	peerGate *peerGate
	// peerMux holds the routes of peerStartup.
	peerMux *http.ServeMux
	// why is the reason why the member is not ready. clientStartup and metricsStartup report it to
	// health probes.
	why atomic.Pointer[etcdhttp.Waiting]
}

// hasPort reports whether one of the sockets has a TCP port.
func (l *listeners) hasPort(port string) bool {
	all := slices.Concat(l.client, l.httpClient, l.peer, l.metrics, l.rest)
	return slices.ContainsFunc(all, func(socket net.Listener) bool {
		_, own, err := net.SplitHostPort(socket.Addr().String())
		return err == nil && own == port
	})
}

// close closes the listeners, ports and startup handlers that the member does not own.
func (l *listeners) close() {
	closeListeners(l.client, l.httpClient, l.metrics, l.rest)
	for _, d := range l.startupHandlers() {
		d.close()
	}
	for _, p := range slices.Concat(l.clientPorts, l.peerPorts, l.metricsPorts, l.restPorts) {
		_ = p.Close()
	}
}

// split demultiplexes the protocols on each socket. machine takes the clients of
// logical clusters. split returns the listeners for the gRPC traffic of this member's peers, and
// for the peers of logical clusters.
func (l *listeners) split(machine tenants) (peers, logicalPeers []net.Listener) {
	divert := machine.Divert
	clients := portmux.Config{Protocols: portmux.Both, Divert: divert}
	if len(l.httpClient) > 0 {
		clients.Protocols = portmux.OnlyGRPC
	}
	httpClients := portmux.Config{Protocols: portmux.OnlyHTTP, Divert: divert}
	monitoring := portmux.Config{Protocols: portmux.OnlyHTTP, Divert: rejectTenants(divert)}
	for _, group := range []struct {
		listeners []net.Listener
		cfg       portmux.Config
		into      *[]*portmux.Port
	}{
		{l.client, clients, &l.clientPorts},
		{l.httpClient, httpClients, &l.clientPorts},
		{l.metrics, monitoring, &l.metricsPorts},
		{l.rest, httpClients, &l.restPorts},
		{l.peer, portmux.Config{Protocols: portmux.Both, Mark: machine.PeerMark()}, &l.peerPorts},
	} {
		for _, listener := range group.listeners {
			*group.into = append(*group.into, split(listener, group.cfg))
		}
	}
	for _, p := range l.peerPorts {
		peers, logicalPeers = append(peers, p.GRPC()), append(logicalPeers, p.Marked())
	}
	return peers, logicalPeers
}

// split is portmux.Split with the TLS settings of the listener.
func split(listener net.Listener, cfg portmux.Config) *portmux.Port {
	switch l := listener.(type) {
	case *plainAndTLS:
		cfg.TLS, cfg.Plain, cfg.Rejected = l.tls, true, l.rejected
	case *onlyTLS:
		cfg.TLS, cfg.Rejected = l.tls, l.rejected
	}
	return portmux.Split(listener, cfg)
}

func closeListeners(groups ...[]net.Listener) {
	for _, listener := range slices.Concat(groups...) {
		_ = listener.Close()
	}
}

// listen opens all sockets. If one fails, it closes the others, including the listeners passed in
// cfg.
func listen(cfg *Config, clients, peers *certificates) (*listeners, error) {
	l := &listeners{hasSockets: true}
	// Clients must not lock out the peers and the metrics, so those have only a limit on files.
	ofClients := cfg.clientLimit(admission.Root)
	ofPeers, ofMetrics := cfg.fileLimit(fdlimit.Peers), cfg.fileLimit(fdlimit.LightClients)
	for _, given := range cfg.ClientListeners {
		l.client = append(l.client, clients.secure(ofClients(given)))
	}
	for _, given := range cfg.PeerListeners {
		l.peer = append(l.peer, peers.secure(ofPeers(given)))
	}
	for _, group := range []struct {
		flag  string
		urls  []*url.URL
		tls   *certificates
		limit connectionLimit
		into  *[]net.Listener
	}{
		{"listen-client-urls", cfg.Clients, clients, ofClients, &l.client},
		{"listen-client-http-urls", cfg.HTTPClients, clients, ofClients, &l.httpClient},
		{"listen-peer-urls", cfg.Peers, peers, ofPeers, &l.peer},
		{"listen-metrics-urls", cfg.Metrics, clients, ofMetrics, &l.metrics},
		{"listen-rest-urls", cfg.REST, clients, ofClients, &l.rest},
	} {
		for i, u := range group.urls {
			if slices.ContainsFunc(group.urls[:i], otherScheme(u)) {
				continue
			}
			listener, err := cfg.listenAt(u, group.tls, group.limit,
				slices.ContainsFunc(group.urls[i:], otherScheme(u)))
			if err != nil {
				l.close()
				closeListeners(l.peer)
				return nil, cfg.listenError(group.flag, u, err)
			}
			*group.into = append(*group.into, listener)
		}
	}
	return l, nil
}

// connectionLimit returns a listener that closes the connections beyond a limit.
type connectionLimit func(net.Listener) net.Listener

func (c *Config) clientLimit(cluster uint64) connectionLimit {
	return func(l net.Listener) net.Listener { return c.Server.Controller.Listen(l, cluster) }
}

func (c *Config) fileLimit(kind fdlimit.Kind) connectionLimit {
	return func(l net.Listener) net.Listener { return fdlimit.Listen(l, kind, c.Server.Logger) }
}

// plainAndTLS is a listener that accepts both plaintext and TLS connections. A portmux.Port tells
// them apart.
type plainAndTLS struct {
	net.Listener
	tls      *tls.Config
	rejected func(*tls.Conn, error)
}

// onlyTLS is a listener that accepts only TLS connections. A portmux.Port performs the handshake.
type onlyTLS plainAndTLS

// otherScheme returns a predicate that matches URLs with the same address as u, where exactly one
// of the two uses TLS.
func otherScheme(u *url.URL) func(*url.URL) bool {
	return func(v *url.URL) bool {
		return !netutil.IsSocket(u) && !netutil.IsSocket(v) && u.Host == v.Host &&
			netutil.Secure(u) != netutil.Secure(v)
	}
}

// listenAt listens on u, with TLS if its scheme requires it. If both is set, the listener accepts
// plaintext and TLS.
func (c *Config) listenAt(
	u *url.URL, t *certificates, limit connectionLimit, both bool,
) (net.Listener, error) {
	listener, err := c.listenRaw(u)
	if err != nil {
		return nil, err
	}
	listener = t.Options.Shared.Listener(limit(listener))
	logRejected := tlsconfig.LogRejected(c.Server.Logger, t.rejected)
	rejected := func(conn *tls.Conn, err error) {
		if t.kind != "peer" || !netutil.IsProbe(err) {
			logRejected(conn, err)
		}
	}
	switch {
	case both:
		return &plainAndTLS{listener, t.server, rejected}, nil
	case netutil.Secure(u):
		return &onlyTLS{listener, t.server, rejected}, nil
	}
	return listener, nil
}

func (c *Config) listenRaw(u *url.URL) (net.Listener, error) {
	if netutil.IsSocket(u) {
		return listenSocket(netutil.SocketPath(u))
	}
	options := net.ListenConfig{
		Control: socketOptions(c.ReusePort, c.ReuseAddress),
	}
	return options.Listen(context.Background(), "tcp", u.Host)
}

// socketProbeTimeout limits the connection attempt that checks whether a Unix socket is in use.
const socketProbeTimeout = time.Second

// listenSocket listens on a Unix socket. It replaces a stale socket file, but fails if another
// process is listening on it.
func listenSocket(path string) (net.Listener, error) {
	if info, err := os.Stat(path); err == nil && info.Mode()&os.ModeSocket != 0 {
		conn, err := net.DialTimeout("unix", path, socketProbeTimeout)
		if err == nil {
			_ = conn.Close()
			return nil, syscall.EADDRINUSE
		}
		if err := os.Remove(path); err != nil {
			return nil, err
		}
	}
	return net.Listen("unix", path)
}

func (c *Config) listenError(flag string, u *url.URL, err error) error {
	at := u.Host
	if netutil.IsSocket(u) {
		at = netutil.SocketPath(u)
	}
	if errors.Is(err, syscall.EADDRINUSE) {
		return usage.Errorf("the address %s is in use: stop the process that is listening on it, "+
			"or choose another address with --%s", at, flag)
	}
	cause := err
	if op, ok := errors.AsType[*net.OpError](err); ok {
		cause = op.Err
	}
	// A service manager does not restart a member after a usage error. But a member with data has
	// run before, so its network may only be late.
	if (errors.Is(err, syscall.EADDRNOTAVAIL) || errors.As(err, new(*net.DNSError))) &&
		Started(c.Server.FS, c.Server.DataDir) {
		return fmt.Errorf("cannot listen on %s (%w): start the member again once this machine has "+
			"that address, or choose another with --%s", at, cause, flag)
	}
	return usage.Errorf("cannot listen on %s (%w): choose another address with --%s", at, cause,
		flag)
}

// rejectTenants returns a portmux.Config.Divert that closes the connections which divert would
// take. The metrics port describes the machine and all of its logical clusters.
func rejectTenants(divert portmux.Divert) portmux.Divert {
	return func(conn net.Conn) func(net.Conn) {
		if divert(conn) == nil {
			return nil
		}
		return func(conn net.Conn) { _ = conn.Close() }
	}
}
