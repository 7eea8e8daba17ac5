package kvorum

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kvorum/kvorum/internal/member"
)

const (
	// inProcessEndpoint stands for the member that created a client.
	inProcessEndpoint = "passthrough:///in-process"
	// requestOverheadBytes is the margin between etcd's default limits in clients and in servers.
	requestOverheadBytes = 512 << 10
)

// Client returns a shared client without credentials; see [Member.NewClient]. Calls return the same
// client until it is closed, and then a new one. Closing a client ends its requests, watches and
// keep-alives, and does not affect the member. It is optional, because [Member.Close] does it too.
func (m *Member) Client() *clientv3.Client {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.client.Ctx().Err() != nil && !m.stopped {
		// This call performs no I/O, and has succeeded with the same configuration in Open.
		if c, err := m.NewClient(clientv3.Config{}); err == nil {
			m.client = c
		}
	}
	return m.client
}

// NewClient returns an etcd client with its own settings, such as Username and Password. The caller
// must close it. By default, its endpoint is this member, and it can send requests of up to
// Config.MaxRequestBytes.
//
// The client reaches this member in-process. It reaches other endpoints, as in Status or after
// Sync, over the network, with TLS if cfg.TLS or Config.ClientTLS is set. If this member has no
// client URL, the client's member list shows the in-process endpoint instead, so Sync keeps it.
func (m *Member) NewClient(cfg clientv3.Config) (*clientv3.Client, error) {
	if len(cfg.Endpoints) == 0 {
		cfg.Endpoints = []string{inProcessEndpoint}
	}
	if cfg.Logger == nil && cfg.LogConfig == nil {
		cfg.Logger = zap.NewNop()
	}
	if cfg.MaxCallSendMsgSize == 0 && cfg.MaxCallRecvMsgSize == 0 {
		cfg.MaxCallSendMsgSize = max(m.cfg.MaxRequestBytes, member.DefaultMaxRequestBytes) +
			requestOverheadBytes
	}
	cfg.DialOptions = append([]grpc.DialOption{
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			return m.dial(ctx, address, cfg.TLS)
		}),
		grpc.WithTransportCredentials(insecure.NewCredentials()), // dial adds TLS
		grpc.WithChainUnaryInterceptor(m.listInProcessEndpoint),
	}, cfg.DialOptions...)
	return clientv3.New(cfg)
}

// dial connects to an endpoint, from which etcd's client has removed http:// or https://.
func (m *Member) dial(ctx context.Context, address string, secure *tls.Config) (net.Conn, error) {
	isOwn := func(url string) bool { return strings.HasSuffix(url, "://"+address) }
	if address == inProcessEndpoint || address == "" ||
		slices.ContainsFunc(m.cfg.AdvertiseClientURLs, isOwn) {
		return m.node.DialInside(ctx)
	}
	network := "tcp"
	if path, found := strings.CutPrefix(address, "unix:"); found {
		network, address = "unix", strings.TrimPrefix(path, "//")
	}
	if secure == nil && m.cfg.ClientTLS.isSet() {
		load, err := m.cfg.outgoingTLS().Client()
		if err != nil {
			return nil, err
		}
		secure = load()
	}
	if secure == nil {
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	dialer := tls.Dialer{Config: secure.Clone()}
	dialer.Config.NextProtos = []string{"h2"}
	return dialer.DialContext(ctx, network, address)
}

// listInProcessEndpoint is an interceptor that completes this member's entry in a member list. Sync
// keeps only the client URLs of members that have published their name.
func (m *Member) listInProcessEndpoint(
	ctx context.Context, method string, req, resp any, conn *grpc.ClientConn,
	invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
) error {
	err := invoke(ctx, method, req, resp, conn, opts...)
	list, _ := resp.(*pb.MemberListResponse)
	for _, row := range list.GetMembers() {
		if row.ID == m.ID() && len(row.ClientURLs) == 0 {
			row.Name = cmp.Or(m.cfg.Name, member.DefaultName)
			if row.ClientURLs = slices.Clone(m.cfg.AdvertiseClientURLs); len(row.ClientURLs) == 0 {
				row.ClientURLs = []string{inProcessEndpoint}
			}
		}
	}
	return err
}
