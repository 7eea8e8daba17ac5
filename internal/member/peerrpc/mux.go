package peerrpc

import (
	"context"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// The RPC services to which several packages add methods. The names are part of the peer protocol.
const (
	MemberService = "kvorum.server.v1.Members"
	ViewService   = "kvorum.server.v1.View"
)

// Mux collects the methods of the peer port. It is not safe for concurrent use.
type Mux struct {
	started  <-chan struct{}
	services map[string]*grpc.ServiceDesc
}

// NewMux returns a Mux whose handlers block until started is closed.
func NewMux(started <-chan struct{}) *Mux {
	return &Mux{started: started, services: make(map[string]*grpc.ServiceDesc)}
}

// Handle adds a unary method. It maps lease.ErrNotLeader to FailedPrecondition.
func Handle[Q, R any](m *Mux, service, method string, call func(context.Context, *Q) (*R, error)) {
	serve := func(ctx context.Context, req any) (any, error) {
		if err := m.awaitStart(ctx); err != nil {
			return nil, err
		}
		resp, err := call(ctx, req.(*Q))
		if errors.Is(err, lease.ErrNotLeader) {
			return nil, status.Error(codes.FailedPrecondition, err.Error())
		}
		return resp, err
	}
	desc := m.service(service)
	desc.Methods = append(desc.Methods, grpc.MethodDesc{MethodName: method, Handler: func(
		srv any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor,
	) (any, error) {
		req := new(Q)
		if err := decode(req); err != nil {
			return nil, err
		}
		return intercept(ctx, req, &grpc.UnaryServerInfo{Server: srv}, serve)
	}})
}

// HandleStream adds a method that streams its response.
func HandleStream(m *Mux, service, method string, serve func(grpc.ServerStream) error) {
	desc := m.service(service)
	desc.Streams = append(desc.Streams, grpc.StreamDesc{
		StreamName: method, ServerStreams: true,
		Handler: func(_ any, stream grpc.ServerStream) error {
			if err := m.awaitStart(stream.Context()); err != nil {
				return err
			}
			return serve(stream)
		},
	})
}

// Register registers all methods with a gRPC server.
func (m *Mux) Register(r grpc.ServiceRegistrar) {
	for _, desc := range m.services {
		r.RegisterService(desc, m)
	}
}

func (m *Mux) service(name string) *grpc.ServiceDesc {
	if m.services[name] == nil {
		m.services[name] = &grpc.ServiceDesc{ServiceName: name, HandlerType: (*any)(nil)}
	}
	return m.services[name]
}

func (m *Mux) awaitStart(ctx context.Context) error {
	if !wait.On(ctx, m.started) {
		return ctx.Err()
	}
	return nil
}
