package portmux

import (
	"context"
	"crypto/tls"
	"errors"
	"net"

	"google.golang.org/grpc/credentials"

	"github.com/kvorum/kvorum/internal/util/netutil"
)

// State returns the TLS state of a connection accepted from a Port, or nil for a plaintext
// connection.
func State(conn net.Conn) *tls.ConnectionState {
	// A proxy's own TLS session is below the client's state.
	if c, ok := netutil.Find[*forwardedConn](conn); ok {
		return c.state
	}
	if c, ok := netutil.Find[*tls.Conn](conn); ok {
		return new(c.ConnectionState())
	}
	return nil
}

// Credentials returns transport credentials for a gRPC server behind a Port. The Port has already
// performed the TLS handshake, so they only report its result.
func Credentials() credentials.TransportCredentials { return passthroughCreds{} }

// passthroughCreds are transport credentials that perform no handshake.
type passthroughCreds struct{}

// plaintextInfo is the credentials.AuthInfo of a connection without TLS.
type plaintextInfo struct{ credentials.CommonAuthInfo }

// AuthType returns the name that grpc-go uses.
func (plaintextInfo) AuthType() string { return "insecure" }

// ServerHandshake returns the result of the Port's handshake.
func (passthroughCreds) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	state := State(conn)
	if state == nil {
		return conn,
			plaintextInfo{credentials.CommonAuthInfo{SecurityLevel: credentials.NoSecurity}}, nil
	}
	return conn, credentials.TLSInfo{
		State:          *state,
		CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity},
	}, nil
}

// ClientHandshake always fails, because these credentials are only for servers.
func (passthroughCreds) ClientHandshake(
	context.Context, string, net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errors.New("portmux: these credentials are only for servers")
}

// Info implements credentials.TransportCredentials.
func (passthroughCreds) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

// Clone implements credentials.TransportCredentials.
func (d passthroughCreds) Clone() credentials.TransportCredentials { return d }

// OverrideServerName does nothing on a server.
func (passthroughCreds) OverrideServerName(string) error { return nil }
