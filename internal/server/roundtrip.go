package server

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/emptypb"
)

const (
	// pingInterval is both the interval and the timeout of pings to each peer.
	pingInterval = 4 * time.Second
	pingService  = "kvorum.server.v1.Ping"
)

// registerPing registers the ping service on the peer port.
func registerPing(r grpc.ServiceRegistrar) {
	r.RegisterService(&grpc.ServiceDesc{
		ServiceName: pingService, HandlerType: (*any)(nil),
		Methods: []grpc.MethodDesc{{MethodName: "Ping", Handler: handlePing}},
	}, nil)
}

func handlePing(
	_ any, _ context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor,
) (any, error) {
	req := &emptypb.Empty{}
	return req, decode(req)
}

// pingPeers measures the round-trip time to each peer in turn.
func (s *Server) pingPeers(ctx context.Context) {
	for _, m := range s.store.Members() {
		if m.ID == s.id {
			continue
		}
		conn, err := s.peers.Conn(m.ID)
		if err != nil {
			continue
		}
		began := time.Now()
		call, cancel := context.WithTimeout(ctx, pingInterval)
		if conn.Invoke(call, "/"+pingService+"/Ping", &emptypb.Empty{}, &emptypb.Empty{}) == nil {
			took := time.Since(began)
			s.cfg.Observer.RoundTrip(m.ID, took)
			s.roundTrips.set(m.ID, took)
		}
		cancel()
	}
}
