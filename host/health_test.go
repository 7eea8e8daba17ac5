package host_test

import (
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/reflection"

	"github.com/kvorum/kvorum/host"
)

func TestApplicationRegistersHealthAndReflection(t *testing.T) {
	t.Parallel()
	const serving = healthpb.HealthCheckResponse_SERVING
	g, own := newGroup(t), health.NewServer()
	own.SetServingStatus("app", serving)
	g.start("a", host.Config{
		Bootstrap: true, Services: func(_ *host.Member, r grpc.ServiceRegistrar) {
			healthpb.RegisterHealthServer(r, own)
			reflection.Register(r.(*grpc.Server))
		},
	})
	conn, err := grpc.NewClient("passthrough:///a:1", grpc.WithContextDialer(g.network.Dial("c")),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for _, name := range []string{"app", host.LeaderHealth} {
		c, req := healthpb.NewHealthClient(conn), &healthpb.HealthCheckRequest{Service: name}
		var resp *healthpb.HealthCheckResponse
		watch, err := c.Watch(within(t), req)
		for err == nil && resp.GetStatus() != serving {
			resp, err = watch.Recv()
		}
		if err == nil {
			resp, err = c.Check(within(t), req)
		}
		if resp.GetStatus() != serving {
			t.Errorf("%s: %v, %v", name, resp, err)
		}
	}
}
