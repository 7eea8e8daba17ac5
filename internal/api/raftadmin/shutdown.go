package raftadmin

import (
	"context"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/api/raftadmin/raftadminpb"
)

// shutdownDelay is how long a member keeps running after a Shutdown call, so that the caller can
// receive the result. Calling Forget ends the delay early.
const shutdownDelay = time.Second

// shutdown records whether a shutdown has been requested.
type shutdown struct {
	once      sync.Once
	mu        sync.Mutex
	requested bool
}

// shuttingDown reports whether a shutdown has been requested.
func (s *Service) shuttingDown() bool {
	s.shutdown.mu.Lock()
	defer s.shutdown.mu.Unlock()
	return s.shutdown.requested
}

// Shutdown stops the member gracefully, as a signal does: the member transfers leadership, finishes
// in-flight requests and closes its storage. The operation completes just before the shutdown
// starts.
func (s *Service) Shutdown(
	ctx context.Context, _ *raftadminpb.ShutdownRequest,
) (*raftadminpb.Future, error) {
	if err := s.member.RequireAdmin(ctx); err != nil {
		return nil, s.grpcError(err)
	}
	token, op, err := s.operations.begin(ctx,
		withoutIndex(func(context.Context) error { return nil }))
	if err != nil {
		return nil, s.grpcError(err)
	}
	if s.onShutdown != nil {
		s.onShutdown(ctx)
	}
	s.shutdown.once.Do(func() {
		s.shutdown.mu.Lock()
		s.shutdown.requested = true
		s.shutdown.mu.Unlock()
		s.running.Go(func() { s.runShutdown(op) })
	})
	return &raftadminpb.Future{OperationToken: token}, nil
}

func (s *Service) runShutdown(op *operation) {
	select {
	case <-op.forgotten:
	case <-time.After(shutdownDelay):
	case <-s.ctx.Done():
		return
	}
	s.stop()
}
