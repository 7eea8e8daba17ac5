package portmux

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"math/big"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

// certificate returns a short-lived self-signed certificate for 127.0.0.1.
func certificate(t *testing.T) (tls.Certificate, *x509.CertPool) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		IsCA:        true, BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	parsed, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AddCert(parsed)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, pool
}

// serveBoth serves the gRPC health service, and an HTTP handler that returns the protocol version,
// on one port.
func serveBoth(t *testing.T, cfg Config) *Port {
	t.Helper()
	p := split(t, cfg)
	g := grpc.NewServer(grpc.Creds(Credentials()), grpc.UnaryInterceptor(
		func(
			ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
		) (any, error) {
			who, _ := peer.FromContext(ctx)
			_, isTLS := who.AuthInfo.(credentials.TLSInfo)
			if isTLS != (cfg.TLS != nil && !cfg.Plain) {
				t.Errorf("gRPC got auth info of type %T", who.AuthInfo)
			}
			return handle(ctx, req)
		}))
	healthpb.RegisterHealthServer(g, health.NewServer())
	h := &http.Server{
		ReadHeaderTimeout: time.Minute,
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.WriteString(w, r.Proto)
		}),
	}
	go func() { _ = g.Serve(p.GRPC()) }()
	go func() { _ = h.Serve(p.HTTP()) }()
	t.Cleanup(func() { g.Stop(); _ = h.Close() })
	return p
}

func checkHealth(t *testing.T, p *Port, creds credentials.TransportCredentials) {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+p.GRPC().Addr().String(),
		grpc.WithTransportCredentials(creds))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	for range 3 {
		if _, err := healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{},
			grpc.WaitForReady(true)); err != nil {
			t.Fatalf("gRPC: %v", err)
		}
	}
}

func get(t *testing.T, url string, transport *http.Transport) string {
	t.Helper()
	defer transport.CloseIdleConnections()
	resp, err := (&http.Client{Transport: transport, Timeout: 30 * time.Second}).Get(url)
	if err != nil {
		t.Fatalf("%s: %v", url, err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

func TestTLSAndPlainOnOnePort(t *testing.T) {
	cert, pool := certificate(t)
	server := &tls.Config{
		Certificates: []tls.Certificate{cert}, NextProtos: []string{"h2", "http/1.1"},
		MinVersion: tls.VersionTLS12,
	}
	client := &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS12}
	for _, plain := range []bool{false, true} {
		rejected := make(chan error, 100)
		p := serveBoth(t, Config{
			TLS: server, Plain: plain, Rejected: func(_ *tls.Conn, err error) { rejected <- err },
		})
		address := p.HTTP().Addr().String()
		if !plain {
			checkHealth(t, p, credentials.NewTLS(client))
		} else {
			checkHealth(t, p, insecure.NewCredentials())
			if got := get(t, "http://"+address, &http.Transport{}); got != "HTTP/1.1" {
				t.Errorf("plaintext on a TLS port: %q", got)
			}
		}
		if got := get(t, "https://"+
			address, &http.Transport{TLSClientConfig: client.Clone()}); got != "HTTP/1.1" {
			t.Errorf("TLS: %q", got)
		}
		if plain {
			continue
		}
		conn := dial(t, p)
		_, _ = io.WriteString(conn, "GET / HTTP/1.1\r\n\r\n")
		awaitClosed(t, conn)
		if err := <-rejected; err == nil {
			t.Error("Rejected got no error for a plaintext connection")
		}
		bad := tls.Client(dial(t, p), &tls.Config{
			ServerName: "127.0.0.1", MinVersion: tls.VersionTLS12,
		})
		if err := bad.Handshake(); err == nil {
			t.Error("the client trusted an unknown certificate")
		}
		if err := <-rejected; err == nil {
			t.Error("Rejected got no error for a failed handshake")
		}
	}
}

// FuzzSniff feeds the first bytes in chunks of any size. The detected protocol must not depend on
// the chunk size, and the bytes read must be a prefix of the input.
func FuzzSniff(f *testing.F) {
	f.Add([]byte(http2.ClientPreface+settings+"more"), 1)
	f.Add([]byte("PRI /k HTTP/1.1\r\n\r\n"), 3)
	f.Add([]byte(request), 5)
	f.Add([]byte("SSH-2.0-client\r\n"), 50)
	f.Fuzz(func(t *testing.T, sent []byte, size int) {
		if size < 1 {
			return
		}
		prefix, v, err := sniff(&chunkedConn{rest: sent, size: size})
		want := detect(sent[:min(len(sent), maxFirstBytes)])
		if v != want || (err == nil) != (v != unknown) || !bytes.HasPrefix(sent, prefix) {
			t.Errorf("%q: protocol %d, want %d, %v", prefix, v, want, err)
		}
	})
}

// chunkedConn is a connection that returns a few bytes at a time.
type chunkedConn struct {
	net.Conn
	rest []byte
	size int
}

func (p *chunkedConn) Read(b []byte) (int, error) {
	if len(p.rest) == 0 {
		return 0, io.EOF
	}
	n := copy(b[:min(len(b), p.size)], p.rest)
	p.rest = p.rest[n:]
	return n, nil
}

// TestHalfOpenConnections opens many connections that never complete their first request. Their
// number must stay bounded, and a real client must still be served.
func TestHalfOpenConnections(t *testing.T) {
	n, bound := 10_000, 2_000
	if testing.Short() || !testrun.IsFull() {
		n, bound = 300, 100
	}
	cert, pool := certificate(t)
	p := serveBoth(t, Config{
		TLS: &tls.Config{
			Certificates: []tls.Certificate{cert}, MinVersion: tls.VersionTLS12,
		},
		Plain:        true,
		MaxUndecided: bound, DecideMax: time.Minute,
	})
	starts := []string{
		"", "\x16", "\x16\x03\x01\x02\x00", "P", "GET", http2.ClientPreface,
		http2.ClientPreface + "\x00\x00\x00\x04\x00\x00\x00\x00",
	}
	conns := make([]net.Conn, 0, n)
	for i := range n {
		conn, err := net.Dial("tcp", p.HTTP().Addr().String())
		if err != nil {
			t.Logf("the process could open only %d connections: %v", i, err)
			break
		}
		_, _ = io.WriteString(conn, starts[i%len(starts)])
		conns = append(conns, conn)
		if undecided := p.undecided.len(); undecided > bound {
			t.Fatalf("%d undecided connections, want at most %d", undecided, bound)
		}
	}
	if got := get(t, "https://"+p.HTTP().Addr().String(),
		&http.Transport{TLSClientConfig: &tls.Config{
			RootCAs: pool, MinVersion: tls.VersionTLS12,
		}}); got != "HTTP/1.1" {
		t.Errorf("a request among the half-open connections: %q", got)
	}
	for _, conn := range conns {
		conn.Close()
	}
}

// TestHandshakesAreBounded checks that stalled handshakes time out and are reported, and that a
// connection beyond MaxUndecided evicts the oldest one.
func TestHandshakesAreBounded(t *testing.T) {
	cert, _ := certificate(t)
	synctest.Test(t, func(t *testing.T) {
		inner := newPipeListener()
		var rejections atomic.Int32
		p := Split(inner, Config{
			TLS: &tls.Config{
				Certificates: []tls.Certificate{cert}, MinVersion: tls.VersionTLS12,
			},
			Rejected: func(*tls.Conn, error) { rejections.Add(1) },
		})
		var conns []net.Conn
		for range MaxUndecided {
			conns = append(conns, inner.dial())
		}
		synctest.Wait()
		extra := inner.dial()
		began := time.Now()
		if _, err := conns[0].Read(make([]byte, 1)); !errors.Is(err, io.EOF) ||
			time.Since(began) != 0 {
			t.Errorf("the oldest connection: %v after %v", err, time.Since(began))
		}
		if _, err := extra.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("got %v", err)
		}
		if waited := time.Since(began); waited != DecideMax {
			t.Errorf("a silent connection was closed after %v", waited)
		}
		synctest.Wait()
		if n := rejections.Load(); n != MaxUndecided {
			t.Errorf("%d rejections were reported", n)
		}
		// New connections are admitted again, and Close aborts a handshake in progress.
		late := inner.dial()
		synctest.Wait()
		if err := p.Close(); err != nil {
			t.Error(err)
		}
		if _, err := late.Read(make([]byte, 1)); err == nil {
			t.Error("a handshake continued after Close")
		}
	})
}

// pipeListener is a listener for in-memory pipes.
type pipeListener struct {
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

func newPipeListener() *pipeListener {
	return &pipeListener{conns: make(chan net.Conn), done: make(chan struct{})}
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error   { l.once.Do(func() { close(l.done) }); return nil }
func (l *pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

func (l *pipeListener) dial() net.Conn {
	here, there := net.Pipe()
	l.conns <- there
	return here
}
