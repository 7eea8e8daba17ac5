package host

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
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
	strangers := strangersLike(ctx)
	// Authorize may also find the caller in a value that an interceptor has added to the context.
	anonymous := valuelessContext{ctx}
	if c.Authorize != nil && namesBackups(c.tryAuthorize, append(strangers, anonymous)) ||
		len(c.ServerOptions) > 0 && namesBackups(c.tryStreamInterceptors, strangers) {
		return nil
	}
	return status.Error(codes.PermissionDenied, "this caller may not save a backup: present the "+
		"credentials of an administrator, or set host.Config.ServeBackups and restrict access "+
		"with Config.Authorize or a stream interceptor")
}

// namesBackups reports whether access control has a rule for the backup stream: it denies some
// caller that stream, but not a method that it cannot have listed. A rate limit must not pass for
// such a rule, so the result has to be repeatable.
func namesBackups(try func(context.Context, string) error, callers []context.Context) bool {
	return slices.ContainsFunc(callers, func(ctx context.Context) bool {
		for range 3 {
			err := try(ctx, hostpb.Backup_Save_FullMethodName)
			if err == nil || isInterruption(err) || status.Code(err) == codes.ResourceExhausted ||
				try(ctx, unlistedMethod) != nil || try(ctx, unlistedMethod) != nil {
				return false
			}
		}
		return true
	})
}

// maxStrangers limits the metadata keys that strangersLike changes.
const maxStrangers = 16

// strangersLike returns contexts that each differ from ctx in one possible credential: a metadata
// value, or the certificate and the address. The credential keeps its form, so it still parses.
func strangersLike(ctx context.Context) (strangers []context.Context) {
	md, _ := metadata.FromIncomingContext(ctx)
	for _, key := range slices.Sorted(maps.Keys(md)) {
		if isTransportHeader(key) || len(strangers) == maxStrangers {
			continue
		}
		changed := md.Copy()
		for i, value := range changed[key] {
			changed[key][i] = value + "0"
		}
		strangers = append(strangers, metadata.NewIncomingContext(ctx, changed))
	}
	p, ok := peer.FromContext(ctx)
	if !ok {
		return strangers
	}
	other := *p
	other.Addr = &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1} // reserved by RFC 5737
	if info, ok := p.AuthInfo.(credentials.TLSInfo); ok && len(info.State.PeerCertificates) > 0 {
		chain := slices.Clone(info.State.PeerCertificates)
		chain[0] = renamed(*chain[0])
		info.State.PeerCertificates, info.State.VerifiedChains = chain, [][]*x509.Certificate{chain}
		other.AuthInfo = info
	}
	return append(strangers, peer.NewContext(ctx, &other))
}

func isTransportHeader(key string) bool {
	return key == ":authority" || key == "content-type" || key == "user-agent" ||
		strings.HasPrefix(key, "grpc-")
}

// renamed returns a certificate with as many names as c, all of them meaningless.
func renamed(c x509.Certificate) *x509.Certificate {
	const name = "unlisted.invalid"
	c.Subject.CommonName = name
	for _, names := range []*[]string{
		&c.DNSNames, &c.EmailAddresses, &c.Subject.Organization, &c.Subject.OrganizationalUnit,
	} {
		*names = slices.Repeat([]string{name}, len(*names))
	}
	c.URIs = slices.Repeat([]*url.URL{{Host: name}}, len(c.URIs))
	return &c
}

type valuelessContext struct{ context.Context }

func (valuelessContext) Value(any) any { return nil }

// errNotPermitted is the result of a trial call that panics or does not reach its handler.
var errNotPermitted = errors.New("not permitted")

// tryAuthorize calls Authorize, which may panic for a stranger.
func (c *Config) tryAuthorize(ctx context.Context, method string) (err error) {
	defer func() { _ = recover() }()
	err = errNotPermitted
	return c.Authorize(ctx, method)
}

// tryStreamInterceptors returns the verdict of the chained stream interceptors on a call. If the
// application uses grpc.StreamInterceptor, whose panics cannot be contained, NewServer panics
// because that option is set twice, and no call is permitted.
func (c *Config) tryStreamInterceptors(ctx context.Context, method string) (err error) {
	defer func() { _ = recover() }()
	err = errNotPermitted
	verdicts := make(chan error, 1)
	report := func(verdict error) error {
		select {
		case verdicts <- verdict:
		default: // the first one counts
		}
		return verdict
	}
	contain := grpc.StreamInterceptor(func(
		srv any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler,
	) error {
		defer func() { _ = recover() }()
		return report(cmp.Or(next(srv, stream), errNotPermitted))
	})
	permit := grpc.UnknownServiceHandler(func(any, grpc.ServerStream) error { return report(nil) })
	server := grpc.NewServer(append(slices.Clip(c.ServerOptions), contain, permit)...)
	defer server.Stop()
	serveEmptyCall(ctx, server, method)
	_ = report(errNotPermitted)
	return <-verdicts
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
	serveEmptyCall(context.Background(), server, unlistedMethod)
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

// serveEmptyCall passes a call with the credentials in ctx directly to a server.
func serveEmptyCall(ctx context.Context, server *grpc.Server, method string) {
	const emptyMessageBytes = 5 // gRPC's message header
	r := &http.Request{
		Method: http.MethodPost, ProtoMajor: 2, URL: &url.URL{Path: method},
		Header: http.Header{"Content-Type": {"application/grpc"}},
		Body:   io.NopCloser(bytes.NewReader(make([]byte, emptyMessageBytes))),
	}
	md, _ := metadata.FromIncomingContext(ctx)
	for key, values := range md {
		for _, value := range values {
			if strings.HasSuffix(key, "-bin") {
				value = base64.StdEncoding.EncodeToString([]byte(value))
			}
			r.Header.Add(key, value)
		}
	}
	if p, ok := peer.FromContext(ctx); ok {
		r.RemoteAddr = p.Addr.String()
		if info, ok := p.AuthInfo.(credentials.TLSInfo); ok {
			r.TLS = &info.State
		}
	}
	server.ServeHTTP(discardResponse{}, r)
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
