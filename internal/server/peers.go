package server

import (
	"context"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/server/lessor"
)

// registerPeerServices registers the server's RPCs on the peer port. It is called before Open has
// finished; handlers block until it has.
func (s *Server) registerPeerServices(r grpc.ServiceRegistrar) {
	registerPing(r)
	r.RegisterService(&grpc.ServiceDesc{
		ServiceName: lessor.Service, HandlerType: (*any)(nil),
		Methods: []grpc.MethodDesc{
			{MethodName: "KeepAlive", Handler: lessorMethod((*lessor.Lessor).KeepAlive)},
			{MethodName: "KeepAllAlive", Handler: lessorMethod((*lessor.Lessor).KeepAllAlive)},
			{MethodName: "TimeToLive", Handler: lessorMethod((*lessor.Lessor).TimeToLive)},
		},
	}, s)
	r.RegisterService(s.statePeerService(), s)
	r.RegisterService(s.memberPeerService(), s)
	r.RegisterService(s.viewPeerService(), s)
	r.RegisterService(s.backupPeerService(), s)
	s.witness.Register(r)
}

// peerMethod wraps a Server method as a gRPC handler. The handler waits for Open to finish and maps
// lease.ErrNotLeader to FailedPrecondition.
func peerMethod[Q, R any](call func(*Server, context.Context, *Q) (*R, error)) grpc.MethodHandler {
	return func(
		srv any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor,
	) (any, error) {
		s := srv.(*Server)
		req := new(Q)
		if err := decode(req); err != nil {
			return nil, err
		}
		return intercept(ctx, req, &grpc.UnaryServerInfo{Server: srv},
			func(ctx context.Context, _ any) (any, error) {
				select {
				case <-s.tasks.Started():
				case <-ctx.Done():
					return nil, ctx.Err()
				}
				resp, err := call(s, ctx, req)
				if errors.Is(err, lease.ErrNotLeader) {
					return nil, status.Error(codes.FailedPrecondition, err.Error())
				}
				return resp, err
			})
	}
}

// lessorMethod is like peerMethod, for a method of the lessor.
func lessorMethod[Q, R any](
	call func(*lessor.Lessor, context.Context, *Q) (*R, error),
) grpc.MethodHandler {
	return peerMethod(func(s *Server, ctx context.Context, req *Q) (*R, error) {
		return call(s.lessor, ctx, req)
	})
}
