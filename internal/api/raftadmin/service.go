package raftadmin

import (
	"context"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/internal/api/raftadmin/raftadminpb"
)

// Config configures the service.
type Config struct {
	Member Member
	// Health receives the status of LeaderHealth.
	Health Health
	// Stop starts a graceful shutdown of the member, as a signal would, and returns without
	// waiting. It is called at most once.
	Stop func()
	// OnShutdown, if not nil, is called with the context of each accepted Shutdown request.
	OnShutdown func(context.Context)
}

// Service is the RaftAdmin service of one member.
type Service struct {
	raftadminpb.UnimplementedRaftAdminServer
	member     Member
	operations *operations
	stop       func()
	onShutdown func(context.Context)

	ctx      context.Context // canceled by Close
	end      context.CancelFunc
	running  sync.WaitGroup
	shutdown shutdown
}

// Register registers the service and starts publishing this member's leadership to the health
// service.
func Register(r grpc.ServiceRegistrar, cfg Config) *Service {
	s := &Service{
		member: cfg.Member, operations: newOperations(), stop: cfg.Stop, onShutdown: cfg.OnShutdown,
	}
	s.ctx, s.end = context.WithCancel(context.Background())
	raftadminpb.RegisterRaftAdminServer(r, s)
	s.running.Go(func() { s.runHealth(s.ctx, cfg.Health) })
	return s
}

// Close cancels all running operations and waits for them. LeaderHealth then reports NOT_SERVING.
func (s *Service) Close() {
	s.end()
	s.operations.close()
	s.running.Wait()
}

// begin checks that the caller is an administrator and starts an operation.
func (s *Service) begin(
	ctx context.Context, run func(context.Context) (uint64, error),
) (*raftadminpb.Future, error) {
	if err := s.member.RequireAdmin(ctx); err != nil {
		return nil, s.grpcError(err)
	}
	token, _, err := s.operations.begin(ctx, run)
	if err != nil {
		return nil, s.grpcError(err)
	}
	return &raftadminpb.Future{OperationToken: token}, nil
}

// withoutIndex adapts an operation that has no Raft log index.
func withoutIndex(run func(context.Context) error) func(context.Context) (uint64, error) {
	return func(ctx context.Context) (uint64, error) { return 0, run(ctx) }
}

// Await blocks until the operation completes or ctx is canceled.
func (s *Service) Await(
	ctx context.Context, req *raftadminpb.Future,
) (*raftadminpb.AwaitResponse, error) {
	if err := s.member.RequireAdmin(ctx); err != nil {
		return nil, s.grpcError(err)
	}
	op := s.operations.get(req.GetOperationToken())
	if op == nil {
		return nil, status.Errorf(codes.Unknown, "token %q unknown", req.GetOperationToken())
	}
	select {
	case <-op.done:
		return &raftadminpb.AwaitResponse{
			Error: s.textOf(op.result.err), Index: op.result.index,
		}, nil
	case <-ctx.Done():
		return nil, status.FromContextError(ctx.Err()).Err()
	}
}

// Forget drops a token. An unknown token is not an error.
func (s *Service) Forget(
	ctx context.Context, req *raftadminpb.Future,
) (*raftadminpb.ForgetResponse, error) {
	if err := s.member.RequireAdmin(ctx); err != nil {
		return nil, s.grpcError(err)
	}
	s.operations.forget(req.GetOperationToken())
	return &raftadminpb.ForgetResponse{}, nil
}
