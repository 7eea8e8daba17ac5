package raftadmin

import (
	"context"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/kvorum/kvorum/internal/api/raftadmin/raftadminpb"
)

// Health receives the serving status of a named service. *health.Server implements it.
// Implementations must be safe for concurrent use.
type Health interface {
	SetServingStatus(service string, status healthpb.HealthCheckResponse_ServingStatus)
}

// runHealth updates the status of LeaderHealth on every leader change, until ctx is canceled or the
// member stops.
func (s *Service) runHealth(ctx context.Context, h Health) {
	defer h.SetServingStatus(raftadminpb.LeaderHealth, healthpb.HealthCheckResponse_NOT_SERVING)
	for {
		leader, changed := s.member.LeaderChanged()
		status := healthpb.HealthCheckResponse_NOT_SERVING
		if leader == s.member.ID() {
			status = healthpb.HealthCheckResponse_SERVING
		}
		h.SetServingStatus(raftadminpb.LeaderHealth, status)
		select {
		case <-changed:
		case <-s.member.Done():
			return
		case <-ctx.Done():
			return
		}
	}
}
