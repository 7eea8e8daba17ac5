package etcd

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"net/http"
	"testing"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/test/bufconn"
)

func TestCallerIdentifiesClient(t *testing.T) {
	state := tls.ConnectionState{
		VerifiedChains: [][]*x509.Certificate{{{Subject: pkix.Name{CommonName: "app"}}}},
	}
	tcp := &peer.Peer{
		Addr:     &net.TCPAddr{IP: net.ParseIP("192.0.2.7"), Port: 4000},
		AuthInfo: credentials.TLSInfo{State: state},
	}
	inside := &peer.Peer{Addr: bufconn.Listen(1).Addr()}
	forged := metadata.Pairs(clientKey, "198.51.100.1:1 root", "x-forwarded-for", "198.51.100.1")
	gateway := GatewayMetadata(t.Context(), &http.Request{RemoteAddr: "[::1]:5000", TLS: &state})
	for name, c := range map[string]struct {
		peer *peer.Peer
		md   metadata.MD
		want [4]string // API, address, certificate, name that authenticates
	}{
		"gRPC":        {tcp, nil, [4]string{"grpc", "192.0.2.7:4000", "app", "app"}},
		"forged gRPC": {tcp, forged, [4]string{"grpc", "192.0.2.7:4000", "app", "app"}},
		"external gateway": {tcp, metadata.Pairs(gatewayHeader, "*/*"),
			[4]string{"grpc", "192.0.2.7:4000", "app", ""}},
		"forged gateway": {inside, metadata.Join(forged, gateway),
			[4]string{"gateway", "[::1]:5000", "app", ""}},
		"embedded":    {inside, nil, [4]string{"embedded", "embedded", "", ""}},
		"Unix socket": {&peer.Peer{Addr: &net.UnixAddr{}}, forged, [4]string{"grpc", "unix", "", ""}},
	} {
		ctx := peer.NewContext(t.Context(), c.peer)
		who := callerWith(ctx, c.md.Get)
		got := [4]string{
			who.Client.API.String(), who.Client.Address(), who.Client.Certificate, who.CommonName,
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
		if n := testing.AllocsPerRun(10, func() { callerWith(ctx, c.md.Get) }); n != 0 {
			t.Errorf("%s: %v allocations, want 0", name, n)
		}
	}
}
