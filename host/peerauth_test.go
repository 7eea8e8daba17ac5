package host_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hostclient"
	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/internal/testutil/certtest"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
)

func TestPeerCNs(t *testing.T) {
	t.Parallel()
	g, ca := newGroup(t), certtest.NewAuthority(t, t.TempDir(), "ca")
	files := func(file, commonName, hostname string, peers ...string) host.TLS {
		pair := ca.Issue(file, commonName, hostname)
		return host.TLS{
			CertFile: pair.Cert, KeyFile: pair.Key, TrustedCAFile: ca.File, PeerCNs: peers,
		}
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	// Without PeerCNs, a client certificate is enough to replicate.
	a := g.start("a", host.Config{Bootstrap: true, TLS: files("a", "member", "a")})
	client := files("x", "client", "x")
	x := g.start("x", host.Config{Join: []string{"a:1"}, Learner: true, TLS: client})
	must(x.WaitReady(within(t)))
	families, err := a.Metrics().(prometheus.Gatherer).Gather()
	if !strings.Contains(fmt.Sprint(families), "kvorum_host_certificate_expiry_timestamp_seconds") {
		t.Errorf("the expiry is not exported (%v)", err)
	}

	must(a.Close())
	logged := make(chan string, 1)
	cfg := g.network.Config("a", host.Config{
		State: g.state("a"), TLS: files("a", "member", "a", "member"),
		Logger: slog.New(slog.NewTextHandler(lineFilter{"rejected Raft connection", logged}, nil)),
	})
	a, err = host.Open(cfg)
	must(err)
	defer a.Close()
	b := g.start("b", host.Config{Join: []string{"a:1"}, TLS: files("b", "member", "b", "member")})
	must(b.WaitReady(within(t)))
	option, err := hostclient.TLS(client.TrustedCAFile, client.CertFile, client.KeyFile)
	must(err)
	c := g.dialWith([]grpc.DialOption{option}, "a")
	_, err = c.Propose(within(t), []byte("5"))
	must(err)
	select {
	case <-logged:
	case <-within(t).Done():
		t.Error("the Raft connection with a client certificate was not rejected")
	}
	if _, at, err := a.ProposeIndexed(within(t), []byte("1")); err != nil || x.Applied() >= at-1 {
		t.Errorf("x is at index %d of %d, %v", x.Applied(), at, err)
	}
	_, err = hostpb.NewHostClient(c).Join(within(t), &hostpb.JoinRequest{Name: "x", Address: "x:1"})
	if status.Code(err) != codes.PermissionDenied {
		t.Errorf("Join with a client certificate: %v", err)
	}
	for ctx := within(t); ctx.Err() == nil; { // until an attempt gets as far as the handshake
		try, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
		err = a.AddLearner(try, "x", "x:1")
		cancel()
		if err == nil || strings.Contains(err.Error(), "does not belong to a member") {
			break
		}
	}
	if !errors.Is(err, host.ErrBadChange) || !strings.Contains(err.Error(), "PeerCNs") {
		t.Errorf("add a server with a client certificate: %v", err)
	}
}

func TestHTTPHandlerSeesTheClientCertificate(t *testing.T) {
	g, ca := newGroup(t), certtest.NewAuthority(t, t.TempDir(), "ca")
	member, client := ca.Issue("a", "member", "a"), ca.Issue("x", "ann", "x")
	g.start("a", host.Config{
		Bootstrap: true,
		TLS:       host.TLS{CertFile: member.Cert, KeyFile: member.Key, TrustedCAFile: ca.File},
		HTTPHandlers: func(_ *host.Member, mux *http.ServeMux) {
			mux.HandleFunc("GET /name", func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.WriteString(w, r.TLS.PeerCertificates[0].Subject.CommonName)
			})
		},
	})
	config, err := tlsconfig.Options{
		CertFile: client.Cert, KeyFile: client.Key, TrustedCAFile: ca.File,
	}.Client()
	if err != nil {
		t.Fatal(err)
	}
	resp, err := (&http.Client{Transport: &http.Transport{
		DisableKeepAlives: true, TLSClientConfig: config(),
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			return g.network.Dial("x")(ctx, address)
		},
	}}).Get("https://a:1/name")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if name, err := io.ReadAll(resp.Body); string(name) != "ann" {
		t.Errorf("the handler saw %q, %v", name, err)
	}
}
