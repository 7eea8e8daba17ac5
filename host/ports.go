package host

import (
	"crypto/tls"
	"fmt"
	"net"

	"github.com/kvorum/kvorum/internal/api/portmux"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
)

func (c *Config) hasClientPort() bool { return c.ClientListen != "" || c.ClientListener != nil }

// closeListeners closes the application's listeners after a failed start.
func (c *Config) closeListeners() {
	for _, l := range []net.Listener{c.Listener, c.ClientListener} {
		if l != nil {
			_ = l.Close()
		}
	}
}

// loadTLS returns the configurations of the member's port and of the clients' port. Each is nil
// without TLS. It also sets that of the connections to other members.
func (m *Member) loadTLS() (own, clients *tls.Config, err error) {
	o := m.cfg.TLS.options(m.cfg.Logger)
	forClients := o
	if m.cfg.ClientTLS != nil {
		forClients = m.cfg.ClientTLS.options(m.cfg.Logger)
	}
	if o.HasCertificate() || forClients.HasCertificate() {
		watched := o
		watched.ClientCertFile = forClients.CertFile // only its expiry is read
		m.expiries = tlsconfig.NewExpiries(watched)
	}
	o.Expiries = m.expiries
	forClients.PreferHTTP1 = m.cfg.HTTPHandlers != nil // gRPC clients offer only HTTP/2
	o.PreferHTTP1 = forClients.PreferHTTP1
	if m.cfg.hasClientPort() && forClients.HasCertificate() {
		if clients, err = forClients.Server(); err != nil {
			return nil, nil, fmt.Errorf("TLS of the clients' port: %w", err)
		}
	}
	if !o.HasCertificate() {
		return nil, clients, nil
	}
	dial, err := o.Client()
	if err != nil {
		return nil, nil, err
	}
	m.client.TLS = m.cfg.TLS.requirePeer(dial)
	own, err = o.Server()
	return own, clients, err
}

// listen opens all ports. After an error, release closes those that are open.
func (m *Member) listen(own, clients *tls.Config) (err error) {
	m.port, err = m.openPort(m.cfg.Listener, m.cfg.Listen, portmux.Config{TLS: own, Mark: peerMark})
	if err != nil {
		return fmt.Errorf(
			"%w: choose a different --address, or set the listen address with --listen", err)
	}
	if m.cfg.hasClientPort() {
		m.servers.clientPort, err = m.openPort(m.cfg.ClientListener, m.cfg.ClientListen,
			portmux.Config{TLS: clients})
		if err != nil {
			return fmt.Errorf("%w: choose a different address for the clients' port", err)
		}
	}
	if m.cfg.MonitoringListen != "" {
		if m.servers.monitoring, err = net.Listen("tcp", m.cfg.MonitoringListen); err != nil {
			return fmt.Errorf("%w: choose a different address for monitoring", err)
		}
	}
	return nil
}

// openPort listens on address if l is nil.
func (m *Member) openPort(
	l net.Listener, address string, cfg portmux.Config,
) (_ *portmux.Port, err error) {
	if l == nil {
		if l, err = net.Listen("tcp", address); err != nil {
			return nil, err
		}
	}
	cfg.Rejected = func(conn *tls.Conn, err error) {
		m.cfg.Logger.Warn("rejected connection", "remote-addr", conn.RemoteAddr().String(),
			"error", err)
	}
	return portmux.Split(l, cfg), nil
}
