package probe

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// CallTimeout is the timeout of a short RPC to another member.
	CallTimeout = 3 * time.Second
	// PollInterval is how often a member checks for a change on another member.
	PollInterval = 100 * time.Millisecond
)

// The keys of Result.InitialData and Result.Program in the response header of Hello.
const (
	InitialDataKey = "kvorum-initial-data"
	ProgramKey     = "kvorum-program-bin"
)

// Client connects to other members. It is safe for concurrent use.
type Client struct {
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// LookupHost is nil if names are passed to Dial unresolved.
	LookupHost func(ctx context.Context, host string) ([]string, error)
	// TLS is nil without TLS.
	TLS func() *tls.Config
}

// Endpoint is an address at which a member may be running.
type Endpoint struct {
	// Address is the address as configured. Its host is the TLS server name.
	Address string
	// Dial is the address to connect to: Address itself, or one of its DNS records.
	Dial string
}

// At returns the endpoint that dials address as it is.
func At(address string) Endpoint { return Endpoint{address, address} }

// Result is the response of an endpoint to Hello, or the error.
type Result struct {
	Endpoint
	Hello *hostpb.HelloResponse
	// InitialData is the fingerprint of a founder's data, or "".
	InitialData string
	// Program is the name of the member's main package, or "".
	Program string
	Err     error
}

// ID returns the ID of the member that responded, or 0.
func (r Result) ID() group.MemberID { return group.MemberID(r.Hello.GetId()) }

// Advertised returns the member's own address. Release 8451e20 does not report one.
func (r Result) Advertised() string { return cmp.Or(r.Hello.GetAddress(), r.Dial) }

// Failure describes the error of a probe.
func (r Result) Failure() string { return r.Dial + ": " + status.Convert(r.Err).Message() }

// resolve returns the endpoints of an address. A name with several records, such as that of a
// headless Kubernetes service, has one endpoint for each. IPv6 records are used only if there is no
// IPv4 record, because a dual-stack member usually listens on one address family.
func (c *Client) resolve(ctx context.Context, address string) []Endpoint {
	host, port, _ := net.SplitHostPort(address)
	var records []string
	if c.LookupHost != nil {
		records, _ = c.LookupHost(ctx, host) // dialing the name reports the error
	}
	ipv4 := slices.DeleteFunc(slices.Clone(records), func(r string) bool {
		return net.ParseIP(r).To4() == nil
	})
	if len(ipv4) > 0 {
		records = ipv4
	}
	if len(records) < 2 {
		return []Endpoint{{address, address}}
	}
	var all []Endpoint
	for _, r := range slices.Sorted(slices.Values(records)) {
		all = append(all, Endpoint{address, net.JoinHostPort(r, port)})
	}
	return all
}

// Hello calls Hello at an endpoint.
func (c *Client) Hello(ctx context.Context, at Endpoint) Result {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	r := Result{Endpoint: at}
	r.Err = c.Call(at, func(h hostpb.HostClient) (err error) {
		var header metadata.MD
		r.Hello, err = h.Hello(ctx, &hostpb.HelloRequest{}, grpc.Header(&header))
		r.InitialData = strings.Join(header.Get(InitialDataKey), "")
		r.Program = strings.Join(header.Get(ProgramKey), "")
		return err
	})
	return r
}

// HelloAll calls Hello at all endpoints of the addresses, and calls f concurrently with each
// result.
func (c *Client) HelloAll(ctx context.Context, addresses []string, f func(Result)) {
	var all sync.WaitGroup
	for _, address := range slices.Compact(slices.Sorted(slices.Values(addresses))) {
		all.Go(func() {
			lookup, cancel := context.WithTimeout(ctx, CallTimeout)
			defer cancel()
			for _, at := range c.resolve(lookup, address) {
				all.Go(func() { f(c.Hello(ctx, at)) })
			}
		})
	}
	all.Wait()
}

// RespondsAt reports whether the member with the given ID responds at address.
func (c *Client) RespondsAt(ctx context.Context, id group.MemberID, address string) bool {
	return c.Hello(ctx, At(address)).ID() == id
}

// Advertises reports whether a member responds at address and reports it as its own.
func (c *Client) Advertises(ctx context.Context, id group.MemberID, address string) bool {
	r := c.Hello(ctx, At(address))
	return r.ID() == id && r.Hello.GetAddress() == address
}

// Join requests that the group of the member at an endpoint add self, or update its address.
func (c *Client) Join(ctx context.Context, self hoststate.Peer, to Endpoint, learner bool) error {
	return c.Call(to, func(h hostpb.HostClient) error {
		_, err := h.Join(ctx, &hostpb.JoinRequest{
			Name: self.Name, Address: self.Address, Learner: learner,
		})
		return err
	})
}

// Call runs f on a temporary connection to another member.
func (c *Client) Call(at Endpoint, f func(hostpb.HostClient) error) error {
	return c.Connect(at, func(conn *grpc.ClientConn) error { return f(hostpb.NewHostClient(conn)) })
}

// Connect is like Call, for any service.
func (c *Client) Connect(at Endpoint, f func(*grpc.ClientConn) error) error {
	creds := insecure.NewCredentials()
	if c.TLS != nil {
		creds = credentials.NewTLS(c.TLS())
	}
	conn, err := grpc.NewClient("passthrough:///"+at.Address, grpc.WithTransportCredentials(creds),
		grpc.WithNoProxy(), grpc.WithDisableServiceConfig(),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return c.Dial(ctx, at.Dial)
		}))
	if err != nil {
		return err
	}
	defer conn.Close()
	return f(conn) // not wrapped, to preserve its gRPC status
}

// URL returns the URL of the member at address, for the Raft transport.
func (c *Client) URL(address string) string {
	if c.TLS != nil {
		return "https://" + address
	}
	return "http://" + address
}
