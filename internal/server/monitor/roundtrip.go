package monitor

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/kvorum/kvorum/internal/server/local"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// pingInterval is both the interval and the timeout of pings to each peer.
	pingInterval = 4 * time.Second
	pingService  = "kvorum.server.v1.Ping"
)

// RegisterPing registers the ping service on the peer port.
func RegisterPing(r grpc.ServiceRegistrar) {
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

// roundTrips holds the latest ping time of each peer. It is safe for concurrent use.
type roundTrips struct {
	times sync.Map // of time.Duration, by group.MemberID
}

// measure pings each peer in turn.
func (r *roundTrips) measure(ctx context.Context, member *local.Member) {
	for _, m := range member.Members() {
		if m.ID == member.ID() {
			continue
		}
		conn, err := member.Conn(m.ID)
		if err != nil {
			continue
		}
		began := time.Now()
		call, cancel := context.WithTimeout(ctx, pingInterval)
		if conn.Invoke(call, "/"+pingService+"/Ping", &emptypb.Empty{}, &emptypb.Empty{}) == nil {
			took := time.Since(began)
			member.Observer.RoundTrip(m.ID, took)
			r.times.Store(m.ID, took)
		}
		cancel()
	}
}

// last returns the latest round-trip time to a peer, or 0 if the peer has never responded.
func (r *roundTrips) last(id group.MemberID) time.Duration {
	stored, _ := r.times.Load(id)
	took, _ := stored.(time.Duration)
	return took
}
