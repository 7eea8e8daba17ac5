package host

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/kvorum/kvorum/internal/api/portmux"
)

// TLS.PeerCNs applies wherever one side takes the other for a member: to incoming Raft connections,
// to all outgoing connections, and to the calls Join and Invite.

func (t TLS) validatePeers() error {
	if len(t.PeerCNs) > 0 && t.TrustedCAFile == "" {
		return errors.New(
			"TLS.PeerCNs is set, but client certificates are not required: set --trusted-ca-file")
	}
	for _, name := range t.PeerCNs {
		if len(t.AllowedCNs) > 0 && !slices.Contains(t.AllowedCNs, name) {
			return fmt.Errorf("TLS.PeerCNs has the name %q, which would be rejected: "+
				"add it to --allowed-cn", name)
		}
	}
	return nil
}

// checkPeer requires the certificate of a member.
func (t TLS) checkPeer(state tls.ConnectionState) error {
	if len(state.PeerCertificates) == 0 {
		return errors.New("a member's certificate is required")
	}
	if name := state.PeerCertificates[0].Subject.CommonName; !slices.Contains(t.PeerCNs, name) {
		return fmt.Errorf("the certificate with the common name %q does not belong to a member: "+
			"use a name in TLS.PeerCNs", name)
	}
	return nil
}

// requirePeer adds checkPeer to the configuration of outgoing connections.
func (t TLS) requirePeer(client func() *tls.Config) func() *tls.Config {
	if len(t.PeerCNs) == 0 {
		return client
	}
	return func() *tls.Config {
		cfg := client().Clone()
		verify := cfg.VerifyConnection
		cfg.VerifyConnection = func(state tls.ConnectionState) error {
			if err := t.checkPeer(state); err != nil || verify == nil {
				return err
			}
			return verify(state)
		}
		return cfg
	}
}

// checkCaller applies checkPeer to the caller of an RPC.
func (t TLS) checkCaller(ctx context.Context) error {
	var info credentials.TLSInfo
	if caller, ok := peer.FromContext(ctx); ok {
		info, _ = caller.AuthInfo.(credentials.TLSInfo)
	}
	return t.checkPeer(info.State)
}

// peerListener returns the listener for Raft connections.
func (m *Member) peerListener() net.Listener {
	if len(m.cfg.TLS.PeerCNs) == 0 {
		return m.port.Marked()
	}
	return peersOnly{m.port.Marked(), &m.cfg}
}

// peersOnly closes the connections that fail checkPeer.
type peersOnly struct {
	net.Listener
	cfg *Config
}

func (l peersOnly) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if err = l.cfg.TLS.checkPeer(*portmux.State(conn)); err == nil { // PeerCNs requires TLS
			return conn, nil
		}
		l.cfg.Logger.Warn("rejected Raft connection", "remote-addr", conn.RemoteAddr().String(),
			"error", err)
		go conn.Close() // sends an alert, which can block
	}
}
