package host

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/url"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/internal/api/raftadmin/raftadminpb"
)

// Methods that authorizeBackup passes to the application's access control, to find out what its
// consent means.
const (
	addLearnerMethod = "/RaftAdmin/AddNonvoter"
	unlistedService  = "kvorum.host.v1.Unlisted" // does not exist
	unlistedMethod   = "/" + unlistedService + "/Method"
)

// authorizeBackup implements Config.ServeBackups. Access control that was written before the stream
// existed may pass it by accident: a unary interceptor never sees it, and Config.Authorize may
// permit all methods that it does not list.
func (c *Config) authorizeBackup(ctx context.Context) error {
	permits := func(method string) bool {
		return c.Authorize == nil || c.Authorize(ctx, method) == nil
	}
	if c.Authorize != nil {
		if err := c.Authorize(ctx, hostpb.Backup_Save_FullMethodName); err != nil {
			return err
		}
	}
	if c.ServeBackups || !permits(unlistedMethod) || len(c.TLS.PeerCNs) == 0 &&
		permits(addLearnerMethod) && interceptorsPermitLearner(ctx, c.ServerOptions) {
		return nil
	}
	return status.Error(codes.PermissionDenied, "this caller may not save a backup: present the "+
		"credentials of an administrator, or set host.Config.ServeBackups and restrict access "+
		"with Config.Authorize or a stream interceptor")
}

// interceptorsPermitLearner reports whether the unary interceptors in opts let the caller of ctx
// add a learner. They receive an empty request, which is not executed.
func interceptorsPermitLearner(ctx context.Context, opts []grpc.ServerOption) (permitted bool) {
	if len(opts) == 0 {
		return true
	}
	// Options are opaque, but a server passes its chain of interceptors to each unary handler.
	server := grpc.NewServer(opts...)
	defer server.Stop()
	chains := make(chan grpc.UnaryServerInterceptor, 1)
	server.RegisterService(&grpc.ServiceDesc{
		ServiceName: unlistedService, Methods: []grpc.MethodDesc{{
			MethodName: "Method",
			Handler: func(
				_ any, _ context.Context, _ func(any) error, chain grpc.UnaryServerInterceptor,
			) (any, error) {
				chains <- chain
				return nil, status.Error(codes.Unimplemented, "not a method")
			},
		}},
	}, nil)
	const emptyMessageBytes = 5 // gRPC's message header
	server.ServeHTTP(discardResponse{}, &http.Request{
		Method: http.MethodPost, ProtoMajor: 2, URL: &url.URL{Path: unlistedMethod},
		Header: http.Header{"Content-Type": {"application/grpc"}},
		Body:   io.NopCloser(bytes.NewReader(make([]byte, emptyMessageBytes))),
	})
	if len(chains) == 0 {
		return false
	}
	chain := <-chains
	if chain == nil {
		return true
	}
	_, err := chain(grpc.NewContextWithServerTransportStream(ctx, addLearnerStream{}),
		&raftadminpb.AddNonvoterRequest{}, &grpc.UnaryServerInfo{FullMethod: addLearnerMethod},
		func(context.Context, any) (any, error) {
			permitted = true
			return &raftadminpb.Future{}, nil
		})
	return permitted && err == nil
}

type discardResponse struct{}

func (discardResponse) Header() http.Header         { return http.Header{} }
func (discardResponse) Write(b []byte) (int, error) { return len(b), nil }
func (discardResponse) WriteHeader(int)             {}
func (discardResponse) Flush()                      {}

// addLearnerStream provides the result of grpc.Method to the interceptors.
type addLearnerStream struct{}

func (addLearnerStream) Method() string               { return addLearnerMethod }
func (addLearnerStream) SetHeader(metadata.MD) error  { return nil }
func (addLearnerStream) SendHeader(metadata.MD) error { return nil }
func (addLearnerStream) SetTrailer(metadata.MD) error { return nil }
