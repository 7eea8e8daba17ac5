package hostclient

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/host/multi"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// finderScheme is the URL scheme of a finder's target, which wraps the target passed to Dial.
const finderScheme = "kvorum-group"

const (
	// discoverTimeout is the timeout of a request for the member list.
	discoverTimeout = 2 * time.Second
	// discoverInterval is how long an attempt waits for a response before the member list is
	// refreshed.
	discoverInterval = time.Second
)

// finder is a gRPC resolver. It resolves to the addresses passed to Dial, plus those of all members
// once they have been discovered.
type finder struct {
	target string // as passed to Dial
	opts   []grpc.DialOption
	// group is the hexadecimal ID of the client's group; nil until the first call has selected it.
	group atomic.Pointer[string]
	// seed is the group of the member that supplied the member list before a group was selected,
	// or 0. The list can have an address that a member of another group has taken.
	seed  atomic.Uint64
	stale chan struct{} // signals that the member list may be out of date

	mu          sync.Mutex
	cc          resolver.ClientConn // nil before the first connection
	configured  resolver.State
	discovered  []string // addresses from the member list
	attempted   bool
	discovering bool
	// endpoints are the configured and the discovered addresses, as last reported to cc.
	endpoints []resolver.Endpoint
	// targetEndpoints is the number of configured addresses, which come first in endpoints.
	targetEndpoints int
}

// Scheme implements resolver.Builder.
func (f *finder) Scheme() string { return finderScheme }

// OverrideAuthority returns the default server name for addresses that have none.
func (f *finder) OverrideAuthority(t resolver.Target) string {
	u, err := url.Parse(t.Endpoint())
	if err != nil {
		return t.Endpoint()
	}
	return multi.Builder{}.OverrideAuthority(resolver.Target{URL: *u})
}

func (f *finder) authority() string {
	return f.OverrideAuthority(resolver.Target{URL: url.URL{Path: "/" + f.target}})
}

// Build implements resolver.Builder.
func (f *finder) Build(
	target resolver.Target, cc resolver.ClientConn, opts resolver.BuildOptions,
) (resolver.Resolver, error) {
	u, err := url.Parse(target.Endpoint())
	if err != nil {
		return nil, err
	}
	b := resolver.Get(u.Scheme)
	if b == nil {
		return nil, fmt.Errorf("no gRPC resolver is registered for the scheme of %s", u)
	}
	f.mu.Lock()
	f.cc = cc
	f.mu.Unlock()
	r, err := b.Build(resolver.Target{URL: *u}, targetConn{cc, f}, opts)
	if err != nil {
		return nil, err
	}
	return newRefresher(f, r), nil
}

// targetConn is the ClientConn of the resolver for the target passed to Dial.
type targetConn struct {
	resolver.ClientConn
	f *finder
}

// UpdateState implements resolver.ClientConn.
func (g targetConn) UpdateState(s resolver.State) error {
	g.f.mu.Lock()
	g.f.configured = s
	g.f.mu.Unlock()
	return g.f.update()
}

func (f *finder) update() error {
	f.mu.Lock()
	all := f.configured
	all.Endpoints = slices.Clone(all.Endpoints)
	if len(all.Endpoints) == 0 {
		for _, a := range all.Addresses {
			all.Endpoints = append(all.Endpoints, resolver.Endpoint{
				Addresses: []resolver.Address{a},
			})
		}
	}
	f.targetEndpoints = len(all.Endpoints)
	known := make(map[string]bool)
	for _, e := range all.Endpoints {
		for _, a := range e.Addresses {
			known[a.Addr] = true
		}
	}
	for _, address := range f.discovered {
		if known[address] {
			continue
		}
		host, _, _ := net.SplitHostPort(address)
		a := resolver.Address{Addr: address, ServerName: host}
		all.Endpoints = append(all.Endpoints, resolver.Endpoint{Addresses: []resolver.Address{a}})
	}
	cc := f.cc
	f.endpoints = all.Endpoints
	f.mu.Unlock()
	all.Addresses = nil
	return cc.UpdateState(all)
}

// discover refreshes the member list from any member, in case the leader is at an unknown address.
func (f *finder) discover(ctx context.Context) {
	f.mu.Lock()
	busy, names := f.discovering, f.discovered
	f.discovering, f.attempted = true, true
	f.mu.Unlock()
	if busy {
		return
	}
	found, err := f.fetchMembers(ctx, names)
	f.mu.Lock()
	f.discovering = false
	isNew := err == nil && !slices.Equal(found, f.discovered)
	if isNew {
		f.discovered = found
	}
	ready := f.cc != nil
	f.mu.Unlock()
	if isNew && ready {
		_ = f.update()
	}
}

// fetchMembers returns the members' addresses. It uses a temporary connection, because the main one
// waits for a leader.
func (f *finder) fetchMembers(ctx context.Context, discovered []string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, discoverTimeout)
	defer cancel()
	target, group := f.target, f.group.Load()
	if text, ok := strings.CutPrefix(target, multi.Scheme+":///"); ok && group != nil {
		target = multi.Scheme + ":///" + strings.Join(append([]string{text}, discovered...), ",")
	}
	conn, err := grpc.NewClient(target, append(slices.Clone(f.opts), grpc.WithDisableHealthCheck(),
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig":[{"round_robin":{}}]}`))...)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	host := hostpb.NewHostClient(conn)
	if group == nil {
		hello, _ := host.Hello(ctx, &hostpb.HelloRequest{}) // the application may hide Hello
		if f.seed.Store(hello.GetCluster()); hello.GetCluster() != 0 {
			group = new(strconv.FormatUint(hello.GetCluster(), 16))
		}
	}
	resp, err := host.Members(withGroup(ctx, group), &hostpb.MembersRequest{})
	// Each attempt goes to the next address, which matters if one belongs to another group.
	for range len(discovered) {
		if status.Code(err) == codes.Unavailable && wait.For(ctx, minBackoff) {
			resp, err = host.Members(withGroup(ctx, group), &hostpb.MembersRequest{})
		}
	}
	if err != nil {
		return nil, err
	}
	var found []string
	for _, m := range resp.GetMembers() {
		found = append(found, m.GetAddress())
	}
	return found, nil
}

// isFirst reports whether discover has never been called.
func (f *finder) isFirst() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !f.attempted
}
