package auth

import (
	"crypto/tls"
	"net/netip"
)

// API identifies the interface through which a request arrived.
type API uint8

// The APIs. NoAPI marks a request that the server itself initiated.
const (
	NoAPI API = iota
	GRPC
	Gateway
	REST
	Console
	Embedded
)

var apiNames = [...]string{"internal", "grpc", "gateway", "rest", "console", "embedded"}

func (a API) String() string { return apiNames[a] }

// Client describes the connection on which a request arrived. It serves attribution and fair
// scheduling, and never grants access. No part of it comes from a header that a client can set.
type Client struct {
	// Addr is the remote address. It is the zero value for a Unix socket and the embedded client.
	Addr netip.AddrPort
	// Certificate is the common name of the verified client certificate, or "". Unlike
	// Caller.CommonName, it is also set if the request came through a JSON gateway.
	Certificate string
	API         API
}

// NewClient returns the Client for a remote address in the format of http.Request.RemoteAddr.
func NewClient(api API, remoteAddr, certificate string) Client {
	c := Client{API: api, Certificate: certificate}
	if addr, err := netip.ParseAddrPort(remoteAddr); err == nil { // fails for a Unix socket
		c.Addr = netip.AddrPortFrom(addr.Addr().Unmap(), addr.Port())
	}
	return c
}

// Address returns the remote address with its port. For a client without one, it returns
// "embedded", "unix" or "internal".
func (c Client) Address() string {
	if c.Addr.IsValid() {
		return c.Addr.String()
	}
	return c.Host()
}

// Host is like Address, but omits the port.
func (c Client) Host() string {
	switch {
	case c.Addr.IsValid():
		return c.Addr.Addr().String()
	case c.API == Embedded || c.API == NoAPI:
		return c.API.String()
	}
	return "unix"
}

// CommonNameOf returns the common name of a connection's verified client certificate, or "" if it
// has none. state may be nil.
func CommonNameOf(state *tls.ConnectionState) string {
	if state == nil {
		return ""
	}
	for _, chain := range state.VerifiedChains {
		if len(chain) > 0 {
			return chain[0].Subject.CommonName
		}
	}
	return ""
}
