package host_test

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hostclient"
	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/internal/testutil/certtest"
)

// reachable returns the names of the methods that a connection is permitted to call.
func reachable(t *testing.T, conn grpc.ClientConnInterface) string {
	var names []string
	for _, method := range []string{
		"/test.App/Call", hostpb.Host_Propose_FullMethodName, hostpb.Host_Query_FullMethodName,
		"/RaftAdmin/ApplyLog", "/RaftAdmin/State", "/RaftAdmin/RemoveServer",
		hostpb.Host_Join_FullMethodName, hostpb.Backup_Save_FullMethodName,
	} {
		ctx, cancel := context.WithCancel(within(t))
		stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method)
		if err != nil {
			t.Fatal(err)
		}
		_ = stream.SendMsg(&emptypb.Empty{}) // RecvMsg reports errors
		code := status.Code(stream.RecvMsg(&emptypb.Empty{}))
		cancel()
		if code != codes.PermissionDenied && code != codes.Unimplemented {
			names = append(names, method[strings.LastIndex(method, "/")+1:])
		}
	}
	return strings.Join(names, " ")
}

var addOne = serveHandler(func(ctx context.Context, m *host.Member) error {
	return errorOf(m.Propose(ctx, []byte("1")))
})

func permitAll(context.Context, string) error { return nil }

func TestAccessToTheBuiltInServices(t *testing.T) {
	const raw = "Propose Query ApplyLog State RemoveServer Join"
	for name, c := range map[string]struct {
		cfg  host.Config
		want string
	}{
		"no API": {host.Config{}, raw},
		"only health": {host.Config{Services: func(_ *host.Member, r grpc.ServiceRegistrar) {
			healthpb.RegisterHealthServer(r, health.NewServer())
		}}, raw},
		"a service": {host.Config{Services: addOne}, "Call State Join"},
		"a service in gRPC's namespace": {host.Config{
			Services: func(_ *host.Member, r grpc.ServiceRegistrar) {
				r.RegisterService(&grpc.ServiceDesc{ServiceName: "grpc.examples.echo.Echo"}, nil)
			},
		}, "State Join"},
		"HTTP handlers": {host.Config{HTTPHandlers: sampleHandlers}, "State Join"},
		"backups":       {host.Config{Services: addOne, ServeBackups: true}, "Call State Join Save"},
		"permitted":     {host.Config{Services: addOne, Authorize: permitAll}, "Call " + raw},
		"denied": {host.Config{ServeBackups: true, Authorize: func(context.Context, string) error {
			return status.Error(codes.PermissionDenied, "no")
		}}, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := newGroup(t)
			c.cfg.Bootstrap = true
			g.start("a", c.cfg)
			if got := reachable(t, g.grpcConn("passthrough:///a:1")); got != c.want {
				t.Errorf("%s: a client reaches %q, want %q", name, got, c.want)
			}
		})
	}
}

// remoteConn is a connection from another address to 192.0.2.1.
type remoteConn struct {
	net.Conn
	from net.Addr
}

func (remoteConn) LocalAddr() net.Addr    { return &net.TCPAddr{IP: net.ParseIP("192.0.2.1")} }
func (c remoteConn) RemoteAddr() net.Addr { return c.from }

// remoteListener gives in-memory connections the addresses of remoteConn.
type remoteListener struct {
	net.Listener
	from net.Addr
}

func (l remoteListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return remoteConn{conn, l.from}, err
}

func TestSharedPortIsAdministeredOnlyFromTheMembersMachine(t *testing.T) {
	const local, remote = "Call State RemoveServer Join", "Call State Join"
	for from, want := range map[net.Addr]string{
		&net.TCPAddr{IP: net.ParseIP("127.0.0.1")}: local,
		&net.TCPAddr{IP: net.IPv6loopback}:         local,
		&net.TCPAddr{IP: net.ParseIP("192.0.2.1")}: local,
		&net.UnixAddr{Name: "@"}:                   local,
		&net.TCPAddr{IP: net.ParseIP("192.0.2.2")}: remote,
	} {
		synctest.Test(t, func(t *testing.T) {
			g := newGroup(t)
			cfg := g.network.Config("a", host.Config{
				Bootstrap: true, State: g.state("a"), Services: addOne,
				Logger: slog.New(slog.DiscardHandler),
			})
			cfg.Listener = remoteListener{cfg.Listener, from}
			m, err := host.Open(cfg)
			if err != nil {
				t.Fatal(err)
			}
			defer m.Close()
			if got := reachable(t, g.grpcConn("passthrough:///a:1")); got != want {
				t.Errorf("%s reaches %q, want %q", from, got, want)
			}
		})
	}
}

func TestPrivatePortIsAdministeredFromAnywhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		g.start("a", host.Config{
			Bootstrap: true, Services: addOne, ClientListener: g.network.Listen("public"),
		})
		if got := reachable(t, g.grpcConn("passthrough:///a:1")); got != "State RemoveServer Join" {
			t.Errorf("an operator reaches %q", got)
		}
	})
}

func issueTLS(ca *certtest.Authority, commonName, hostname string) host.TLS {
	pair := ca.Issue(commonName+"-"+hostname, commonName, hostname)
	return host.TLS{CertFile: pair.Cert, KeyFile: pair.Key, TrustedCAFile: ca.File}
}

func dialTLS(t *testing.T, files host.TLS) grpc.DialOption {
	option, err := hostclient.TLS(files.TrustedCAFile, files.CertFile, files.KeyFile)
	if err != nil {
		t.Fatal(err)
	}
	return option
}

func TestOnlyAMembersCertificateAdministers(t *testing.T) {
	t.Parallel()
	g, ca := newGroup(t), certtest.NewAuthority(t, t.TempDir(), "ca")
	member := issueTLS(ca, "member", "a")
	member.PeerCNs = []string{"member"}
	g.start("a", host.Config{Bootstrap: true, TLS: member, Services: addOne, ServeBackups: true})
	for want, files := range map[string]host.TLS{
		"Call": issueTLS(ca, "customer", "x"),
		"Call Propose Query ApplyLog State RemoveServer Join Save": member,
	} {
		if got := reachable(t, g.grpcConn("passthrough:///a:1", dialTLS(t, files))); got != want {
			t.Errorf("%s reaches %q, want %q", files.CertFile, got, want)
		}
	}
}

func TestClientPortServesOnlyTheApplication(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		for _, name := range []string{"a", "b", "c"} {
			g.start(name, host.Config{
				BootstrapExpect: 3, Join: []string{"a:1", "b:1", "c:1"}, ServeBackups: true,
				Services: addOne, HTTPHandlers: servePage, Authorize: permitAll,
				ClientListener: g.network.Listen("public-" + name),
			})
		}
		c := g.dial("public-a", "public-b", "public-c")
		if err := callHandler(t, c); err != nil {
			t.Fatal(err)
		}
		for address, want := range map[string]string{
			"public-a:1": "Call", "a:1": "Propose Query ApplyLog State RemoveServer Join Save",
		} {
			if got := reachable(t, g.grpcConn("passthrough:///"+address)); got != want {
				t.Errorf("%s serves %q, want %q", address, got, want)
			}
		}
		for url, want := range map[string]int{
			"public-a:1/page": 200, "public-a:1/readyz": 200, "public-a:1/metrics": 404,
			"a:1/page": 404, "a:1/readyz": 200, "a:1/metrics": 200,
		} {
			g.wantStatus(url, want)
		}

		leader, _ := g.members["a"].Leader()
		_ = g.members[leader.Name].Close()
		if err := callHandler(t, c); err != nil {
			t.Errorf("after a failover: %v", err)
		}
		for name, m := range g.members { // one of them is not the leader
			if name != leader.Name {
				if err := callHandler(t, g.dial("public-"+m.Name())); err != nil {
					t.Errorf("a client that lists only %s: %v", name, err)
				}
			}
		}
	})
}

func servePage(_ *host.Member, mux *http.ServeMux) {
	mux.HandleFunc("GET /page", func(http.ResponseWriter, *http.Request) {})
}

func TestClientPortHasItsOwnTLS(t *testing.T) {
	t.Parallel()
	g := newGroup(t)
	private := certtest.NewAuthority(t, t.TempDir(), "private")
	public := certtest.NewAuthority(t, t.TempDir(), "public")
	g.start("a", host.Config{
		Bootstrap: true, TLS: issueTLS(private, "member", "a"),
		ClientListener: g.network.Listen("public"), ClientTLS: new(issueTLS(public, "app", "public")),
	})
	customer := issueTLS(public, "customer", "x")
	conn := g.grpcConn("passthrough:///public:1", dialTLS(t, customer))
	if got := reachable(t, conn); got != "Propose Query" { // the program has no other API
		t.Errorf("the clients' port serves %q", got)
	}
	customer.TrustedCAFile = private.File
	for _, conn := range []*grpc.ClientConn{
		g.grpcConn("passthrough:///a:1", dialTLS(t, customer)), g.grpcConn("passthrough:///public:1"),
	} {
		if _, err := hostpb.NewHostClient(conn).Hello(within(t), nil); err == nil {
			t.Errorf("%s admits a client without its credentials", conn.Target())
		}
	}
}

func TestIneffectiveSecuritySettingsAreRejected(t *testing.T) {
	mutual := host.TLS{CertFile: "cert", KeyFile: "key", TrustedCAFile: "ca"}
	for want, cfg := range map[string]host.Config{
		"allowed common names": {TLS: host.TLS{AllowedCNs: []string{"a"}}},
		"revocation list":      {TLS: host.TLS{CRLFile: "crl"}},
		"TLS.PeerCNs":          {TLS: mutual, Authorize: permitAll},
		"ClientListen":         {ClientTLS: &mutual},
		"ClientTLS: a trusted": {ClientListen: "x:1", ClientTLS: &host.TLS{TrustedCAFile: "ca"}},
		"move PeerCNs":         {ClientListen: "x:1", ClientTLS: &host.TLS{PeerCNs: []string{"a"}}},
	} {
		g := newGroup(t)
		cfg.State = g.state("a")
		m, err := host.Open(g.network.Config("a", cfg))
		if err == nil {
			_ = m.Close()
		}
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v", want, err)
		}
	}
}

func TestAccessFlags(t *testing.T) {
	var cfg host.Config
	fs := flag.NewFlagSet("", flag.PanicOnError)
	cfg.AddAccessFlags(fs)
	_ = fs.Parse(strings.Fields("--client-listen :1 --monitoring-listen :2 --peer-cn a,b"))
	if cfg.ClientListen != ":1" || cfg.MonitoringListen != ":2" || len(cfg.TLS.PeerCNs) != 2 {
		t.Errorf("%+v", cfg)
	}
}
