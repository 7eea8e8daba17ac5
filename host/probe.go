package host

import (
	"cmp"
	"context"
	"net"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host/hostpb"
)

// endpoint is an address at which a member may be running.
type endpoint struct {
	// address is the address as configured. Its host is the TLS server name.
	address string
	// dial is the address to connect to: address itself, or one of its DNS records.
	dial string
}

// probeResult is the response of an endpoint to Hello, or the error.
type probeResult struct {
	endpoint
	hello *hostpb.HelloResponse
	// initialData is the fingerprint of a founder's data, or "".
	initialData string
	err         error
}

func (r probeResult) id() MemberID { return MemberID(r.hello.GetId()) }

// advertised returns the member's own address. Release 8451e20 does not report one.
func (r probeResult) advertised() string { return cmp.Or(r.hello.GetAddress(), r.dial) }

// failure describes the error of a probe.
func (r probeResult) failure() string { return r.dial + ": " + status.Convert(r.err).Message() }

// resolve returns the endpoints of an address. A name with several records, such as that of a
// headless Kubernetes service, has one endpoint for each. IPv6 records are used only if there is no
// IPv4 record, because a dual-stack member usually listens on one address family.
func (m *Member) resolve(ctx context.Context, address string) []endpoint {
	host, port, _ := net.SplitHostPort(address)
	var records []string
	if m.cfg.LookupHost != nil {
		records, _ = m.cfg.LookupHost(ctx, host) // dialing the name reports the error
	}
	ipv4 := slices.DeleteFunc(slices.Clone(records), func(r string) bool {
		return net.ParseIP(r).To4() == nil
	})
	if len(ipv4) > 0 {
		records = ipv4
	}
	if len(records) < 2 {
		return []endpoint{{address, address}}
	}
	var all []endpoint
	for _, r := range slices.Sorted(slices.Values(records)) {
		all = append(all, endpoint{address, net.JoinHostPort(r, port)})
	}
	return all
}

// hello calls Hello at an endpoint.
func (m *Member) hello(ctx context.Context, at endpoint) probeResult {
	ctx, cancel := context.WithTimeout(ctx, peerCallTimeout)
	defer cancel()
	r := probeResult{endpoint: at}
	r.err = m.callEndpoint(ctx, at, func(c hostpb.HostClient) (err error) {
		var header metadata.MD
		r.hello, err = c.Hello(ctx, &hostpb.HelloRequest{}, grpc.Header(&header))
		r.initialData = strings.Join(header.Get(initialDataKey), "")
		return err
	})
	return r
}

// probeAddresses calls Hello at all endpoints of the addresses, and calls f concurrently with each
// result.
func (m *Member) probeAddresses(addresses []string, f func(probeResult)) {
	var all sync.WaitGroup
	for _, address := range slices.Compact(slices.Sorted(slices.Values(addresses))) {
		all.Go(func() {
			ctx, cancel := context.WithTimeout(m.ctx, peerCallTimeout)
			defer cancel()
			for _, at := range m.resolve(ctx, address) {
				all.Go(func() { f(m.hello(m.ctx, at)) })
			}
		})
	}
	all.Wait()
}

// locate returns peers with the addresses at which they respond now, as far as those are in
// Config.Join or are recorded for another peer. It is for a member whose replica is not running.
func (m *Member) locate(peers []Peer) []Peer {
	peers = slices.Clone(peers)
	addresses := slices.Clone(m.cfg.Join)
	for _, p := range peers {
		addresses = append(addresses, p.Address)
	}
	addresses = slices.DeleteFunc(addresses, func(address string) bool {
		return address == m.cfg.Address || isUnknownAddress(address)
	})
	var mu sync.Mutex
	m.probeAddresses(addresses, func(r probeResult) {
		mu.Lock()
		defer mu.Unlock()
		if i := slices.IndexFunc(peers, func(p Peer) bool { return p.ID == r.id() }); i >= 0 {
			peers[i].Address = r.advertised()
		}
	})
	return peers
}

// respondsAt reports whether the member with the given ID responds at address.
func (m *Member) respondsAt(ctx context.Context, id MemberID, address string) bool {
	return m.hello(ctx, endpoint{address, address}).id() == id
}
