package host

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/proto"
)

// registerHealth registers the member's health service, unless the application has registered its
// own. Clients and peers depend on names such as LeaderHealth, so interceptors then serve those.
func (d *servers) registerHealth(s *grpc.Server, own *health.Server) {
	if _, found := s.GetServiceInfo()[healthpb.Health_ServiceDesc.ServiceName]; found {
		d.displacedHealth = own
	} else {
		healthpb.RegisterHealthServer(s, own)
	}
}

// checkHealth returns nil unless req is a health check for a name in displacedHealth.
func (d *servers) checkHealth(ctx context.Context, req any) *healthpb.HealthCheckResponse {
	check, _ := req.(*healthpb.HealthCheckRequest)
	if d.displacedHealth == nil || check.GetService() == "" {
		return nil
	}
	resp, _ := d.displacedHealth.Check(ctx, check) // nil for an unknown name
	return resp
}

// watchHealth is an interceptor that serves watches of the names in displacedHealth.
func (d *servers) watchHealth(
	srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler,
) error {
	if d.displacedHealth == nil || info.FullMethod != healthpb.Health_Watch_FullMethodName {
		return handle(srv, stream)
	}
	req := new(healthpb.HealthCheckRequest)
	if err := stream.RecvMsg(req); err != nil {
		return err
	}
	if d.checkHealth(stream.Context(), req) != nil {
		srv = d.displacedHealth
	}
	return handle(srv, peekedStream{stream, req})
}

// peekedStream is a stream whose only request has been received.
type peekedStream struct {
	grpc.ServerStream
	request proto.Message
}

func (s peekedStream) RecvMsg(m any) error {
	proto.Merge(m.(proto.Message), s.request)
	return nil
}
