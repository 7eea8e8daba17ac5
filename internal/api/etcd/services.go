package etcd

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/reflection"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/api/etcd/v3electionpb"
	"github.com/kvorum/kvorum/internal/api/etcd/v3lockpb"
	"github.com/kvorum/kvorum/internal/util/protoreg/describe"
)

// Services are the registered services of one member.
type Services struct{ health *health.Server }

// Register registers etcd's services, the health service and reflection for m. Reflection is
// omitted if r cannot list its services.
func Register(r grpc.ServiceRegistrar, m *Member) *Services {
	pb.RegisterKVServer(r, &kv{member: m.Keys, watches: m.Watches})
	pb.RegisterWatchServer(r, &watchServer{member: m})
	pb.RegisterLeaseServer(statusRegistrar{r}, &leaseServer{LeaseService: m.Leases, member: m})
	v3lockpb.RegisterLockServer(r, &lockServer{member: m})
	v3electionpb.RegisterElectionServer(r, &electionServer{member: m})
	pb.RegisterClusterServer(statusRegistrar{r}, m.Cluster)
	memberspb.RegisterMembersServer(r, &membersServer{member: m})
	memberspb.RegisterWitnessesServer(r, &witnessesServer{member: m.Cluster})
	keyspb.RegisterHistoryServer(r, &historyServer{member: m.Keys})
	keyspb.RegisterPastServer(r, &pastServer{member: m.Keys})
	keyspb.RegisterUndoServer(r, &undoServer{member: m.Keys})
	keyspb.RegisterSizesServer(r, &sizesServer{member: m.Keys})
	keyspb.RegisterQuotasServer(r, &quotasServer{member: m.Keys})
	keyspb.RegisterDryRunServer(r, &dryRunServer{member: m.Keys})
	pb.RegisterMaintenanceServer(statusRegistrar{r}, &maintenanceServer{
		MaintenanceService: m.Maintenance, MonitorService: m.Monitor, ClusterService: m.Cluster,
		snapshots: m.Snapshots,
	})
	pb.RegisterAuthServer(statusRegistrar{r}, &authServer{m.Accounts, m.Local})
	s := &Services{health: health.NewServer()}
	healthpb.RegisterHealthServer(r, s.health)
	if described, ok := r.(reflection.GRPCServer); ok {
		describe.Register(described)
	}
	return s
}

// statusRegistrar registers a service whose unary methods return the member's own errors. It
// converts them before the interceptors see them, which count and log status codes.
type statusRegistrar struct{ grpc.ServiceRegistrar }

func (r statusRegistrar) RegisterService(desc *grpc.ServiceDesc, impl any) {
	desc = new(*desc)
	desc.Methods = slices.Clone(desc.Methods)
	for i, method := range desc.Methods {
		desc.Methods[i].Handler = func(
			srv any, ctx context.Context, decode func(any) error, outer grpc.UnaryServerInterceptor,
		) (any, error) {
			return method.Handler(srv, ctx, decode, withStatus(outer))
		}
	}
	r.ServiceRegistrar.RegisterService(desc, impl)
}

// withStatus makes the conversion of errors the innermost step of outer, which may be nil.
func withStatus(outer grpc.UnaryServerInterceptor) grpc.UnaryServerInterceptor {
	return func(
		ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
	) (any, error) {
		convert := func(ctx context.Context, req any) (any, error) {
			resp, err := handle(ctx, req)
			if err != nil {
				return nil, Status(err)
			}
			return resp, nil
		}
		if outer == nil {
			return convert(ctx, req)
		}
		return outer(ctx, req, info, convert)
	}
}

// Health returns the health service, so that other services can publish their own status.
func (s *Services) Health() *health.Server { return s.health }

// Stop makes the health service report NOT_SERVING permanently.
func (s *Services) Stop() { s.health.Shutdown() }

// Limits of the gRPC API.
const (
	// messageOverheadBytes is how far a message may exceed the maximum request size. It ensures
	// that a slightly oversized request gets etcd's error rather than gRPC's.
	messageOverheadBytes = 512 << 10
	// maxStreams limits the in-flight requests on one connection.
	maxStreams = 1 << 16
	// handshakeTimeout limits the time to establish a connection.
	handshakeTimeout = 10 * time.Second
	// keepAliveMinTime is the minimum interval between client pings.
	keepAliveMinTime = 5 * time.Second
	// keepAliveTime and keepAliveTimeout control the server pings that detect dead clients.
	keepAliveTime    = 2 * time.Hour
	keepAliveTimeout = 20 * time.Second
	// maxHeaderBytes limits the size of a request's metadata. It is etcd's limit on a TLS port.
	maxHeaderBytes = 1 << 20
	// streamWindowBytes and connWindowBytes are the HTTP/2 flow-control windows. They are fixed
	// because an adaptive window costs a ping round trip on nearly every request of a single
	// client.
	streamWindowBytes = 1 << 20
	connWindowBytes   = 16 << 20
)

// requireLeader rejects a request with require-leader metadata if this member has no leader.
func requireLeader(ctx context.Context, m *Member) error {
	if m.Local.HasLeader() || !requiresLeader(ctx) {
		return nil
	}
	return rpctypes.ErrGRPCNoLeader
}

func requiresLeader(ctx context.Context) bool {
	md, _ := metadata.FromIncomingContext(ctx)
	v := md.Get(rpctypes.MetadataRequireLeaderKey)
	return len(v) > 0 && v[0] == rpctypes.MetadataHasLeader
}

// errLeaderless is the cancellation cause of a require-leader stream that has lost the leader.
var errLeaderless = errors.New("no leader")

// withLeader serves a stream. If the client requires a leader, it cancels the stream when this
// member has none.
func withLeader(srv any, stream grpc.ServerStream, handle grpc.StreamHandler, m *Member) error {
	if !requiresLeader(stream.Context()) {
		return handle(srv, stream)
	}
	if !m.Local.HasLeader() {
		return rpctypes.ErrGRPCNoLeader
	}
	ctx, end := context.WithCancelCause(stream.Context())
	var watching sync.WaitGroup
	watching.Go(func() {
		if m.Local.AwaitLeaderless(ctx) == nil {
			end(errLeaderless)
		}
	})
	err := handle(srv, &contextStream{stream, ctx})
	lost := errors.Is(context.Cause(ctx), errLeaderless)
	end(nil)
	watching.Wait()
	if lost {
		return rpctypes.ErrGRPCNoLeader
	}
	return err
}

// contextStream overrides the context of a stream.
type contextStream struct {
	grpc.ServerStream
	ctx context.Context
}

func (s *contextStream) Context() context.Context { return s.ctx }
