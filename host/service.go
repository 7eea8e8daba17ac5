package host

import (
	"context"
	"encoding/binary"
	"net"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/internal/util/retry"
)

// service implements the built-in hostpb.Host service.
type service struct {
	hostpb.UnimplementedHostServer
	m *Member
}

// unauthorizedMethods bypass Config.Authorize. Members need them to find each other, and they
// reveal no secrets.
var unauthorizedMethods = []string{hostpb.Host_Hello_FullMethodName,
	hostpb.Host_Invite_FullMethodName}

func (s service) Hello(ctx context.Context, _ *hostpb.HelloRequest) (*hostpb.HelloResponse, error) {
	resp := &hostpb.HelloResponse{Name: s.m.cfg.ID, Id: uint64(s.m.id), Address: s.m.cfg.Address}
	if expect := s.m.expectedMembers(); expect > 0 {
		first := s.m.firstVersions()
		resp.Expect, resp.Level, resp.Version = uint32(expect), first.Level, first.Version
		_ = grpc.SetHeader(ctx, metadata.Pairs(initialDataKey, *s.m.initialData.Load()))
	}
	if s.m.replicaOrNil() != nil {
		resp.Cluster = s.m.identity.Cluster
	}
	return resp, nil
}

func (s service) Members(
	context.Context, *hostpb.MembersRequest,
) (*hostpb.MembersResponse, error) {
	leader, _ := s.m.Leader()
	return &hostpb.MembersResponse{
		Members: peersToProto(s.m.Members()), Leader: uint64(leader.ID),
		Founders: s.m.savedFounders(),
	}, nil
}

func (s service) Join(
	ctx context.Context, req *hostpb.JoinRequest,
) (*hostpb.JoinResponse, error) {
	if s.m.replicaOrNil() == nil {
		return nil, status.Errorf(codes.Unavailable, "cannot join through %q: it has no group yet",
			s.m.cfg.ID)
	}
	_, err := s.m.add(ctx, req.GetName(), req.GetAddress(), !req.GetLearner())
	return &hostpb.JoinResponse{}, asStatus(err)
}

func (s service) Invite(
	_ context.Context, req *hostpb.InviteRequest,
) (*hostpb.InviteResponse, error) {
	return &hostpb.InviteResponse{}, s.m.accept(req)
}

func (s service) OpenSession(
	ctx context.Context, _ *hostpb.OpenSessionRequest,
) (*hostpb.OpenSessionResponse, error) {
	// safe to retry: an extra session is harmless
	result, _, err := s.m.propose(ctx, []byte{kindOpen}, true)
	if err != nil {
		return nil, err
	}
	id, _ := binary.Uvarint(result)
	return &hostpb.OpenSessionResponse{Session: id}, nil
}

func (s service) Propose(
	ctx context.Context, req *hostpb.ProposeRequest,
) (*hostpb.ProposeResponse, error) {
	result, err := s.m.Propose(ctx, req.GetCommand())
	return &hostpb.ProposeResponse{Result: result}, err
}

func (s service) Query(
	ctx context.Context, req *hostpb.QueryRequest,
) (*hostpb.QueryResponse, error) {
	answer, err := s.m.Query(ctx, req.GetQuery())
	return &hostpb.QueryResponse{Result: answer}, err
}

// Query performs a linearizable query. The state machine must implement Querier, or be a Disk with
// Query set. If the query panics, the panic is logged and Query returns a *Rejected with
// codes.Internal.
func (m *Member) Query(ctx context.Context, query []byte) (_ []byte, err error) {
	defer m.containPanic(ctx, "query", &err)
	if err := m.readBarrier(ctx); err != nil {
		return nil, &outcome{err, true}
	}
	answer, err := m.state.query(query)
	if err != nil {
		return nil, rejection(err)
	}
	return answer, nil
}

// asStatus attaches a gRPC status code to an error of this package.
func asStatus(err error) error {
	if err == nil {
		return nil
	}
	if _, ok := status.FromError(err); ok {
		return err
	}
	return &outcome{err, false}
}

// authorize calls Config.Authorize for the methods of the built-in services.
func (m *Member) authorize(ctx context.Context, method string) error {
	if m.cfg.Authorize == nil || !isOwn(method) {
		return nil
	}
	for _, o := range unauthorizedMethods {
		if method == o {
			return nil
		}
	}
	return m.cfg.Authorize(ctx, method)
}

func isOwn(method string) bool {
	return strings.HasPrefix(method, "/RaftAdmin/") ||
		strings.HasPrefix(method, "/"+hostpb.Host_ServiceDesc.ServiceName+"/")
}

func (m *Member) authorizeCall(
	ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
) (any, error) {
	if err := m.cfg.TLS.checkCaller(ctx, info.FullMethod); err != nil {
		return nil, err
	}
	if err := m.authorize(ctx, info.FullMethod); err != nil {
		return nil, err
	}
	return handle(ctx, req)
}

// waitForHello calls Hello at address until it gets a response or ctx is done.
func (m *Member) waitForHello(
	ctx context.Context, address string,
) (there *hostpb.HelloResponse, err error) {
	for {
		try, cancel := context.WithTimeout(ctx, peerCallTimeout)
		err = m.call(try, address, func(c hostpb.HostClient) (err error) {
			there, err = c.Hello(try, &hostpb.HelloRequest{})
			return err
		})
		cancel()
		switch code := status.Code(err); {
		case err == nil:
			return there, nil
		case m.ctx.Err() != nil:
			return nil, m.stoppedError(nil)
		case code == codes.Unimplemented:
			return nil, badChange("the server at %s is not a group member: it does not implement "+
				"kvorum.host.v1.Host", address)
		}
		if !retry.For(ctx, pollInterval) {
			return nil, badChange("no response from %s: start the member before adding it (%s)",
				address, status.Convert(err).Message())
		}
	}
}

// call runs f on a temporary connection to another member.
func (m *Member) call(
	ctx context.Context, address string, f func(hostpb.HostClient) error,
) error {
	return m.callEndpoint(ctx, endpoint{address, address}, f)
}

func (m *Member) callEndpoint(
	ctx context.Context, at endpoint, f func(hostpb.HostClient) error,
) error {
	return m.connect(at, func(c *grpc.ClientConn) error { return f(hostpb.NewHostClient(c)) })
}

// connect is like callEndpoint, for any service.
func (m *Member) connect(at endpoint, f func(*grpc.ClientConn) error) error {
	creds := insecure.NewCredentials()
	if m.clientTLS != nil {
		creds = credentials.NewTLS(m.clientTLS())
	}
	conn, err := grpc.NewClient("passthrough:///"+at.address, grpc.WithTransportCredentials(creds),
		grpc.WithNoProxy(), grpc.WithDisableServiceConfig(),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return m.cfg.Dial(ctx, at.dial)
		}))
	if err != nil {
		return err
	}
	defer conn.Close()
	return f(conn) // not wrapped, to preserve its gRPC status
}
