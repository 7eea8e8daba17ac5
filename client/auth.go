package client

import (
	"context"
	"encoding/base64"
	"errors"
	"slices"
	"strings"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/client/memberspb"
)

// userCredentials holds a user's name and password and the auth token obtained with them. All
// connections of a client share the token.
type userCredentials struct {
	user, password string

	mu    sync.Mutex
	token string
	// authDisabled is set if the cluster has authentication disabled and issues no tokens.
	authDisabled bool
}

// cachedToken returns the cached token, which is empty if authentication is disabled. known is
// false if the client must authenticate first.
func (u *userCredentials) cachedToken() (token string, known bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.token, u.token != "" || u.authDisabled
}

func (u *userCredentials) setToken(token string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.token, u.authDisabled = token, token == ""
}

// invalidate drops a token that a member has rejected, unless it has already been replaced.
func (u *userCredentials) invalidate(token string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.token == token {
		u.token, u.authDisabled = "", false
	}
}

// authenticator attaches the user's token to the requests on one connection. It authenticates on
// the first request and again whenever the token is rejected, as happens when an unused token
// expires on a member.
type authenticator struct {
	*userCredentials
	// sem is held during an Authenticate call. It is per connection, so an unresponsive member
	// blocks only its own requests, and it is a channel so that waiters can honor their contexts.
	sem chan struct{}
}

func newAuthenticator(u *userCredentials) *authenticator {
	return &authenticator{u, make(chan struct{}, 1)}
}

const authenticateMethod = "/etcdserverpb.Auth/Authenticate"

// withToken returns ctx with the token attached, authenticating over conn if necessary. local is
// the result of needsNoQuorum.
func (l *authenticator) withToken(
	ctx context.Context, conn *grpc.ClientConn, local bool,
) (context.Context, string, error) {
	token, known := l.cachedToken()
	if !known {
		select {
		case l.sem <- struct{}{}:
			defer func() { <-l.sem }()
		case <-ctx.Done():
			return nil, "", status.FromContextError(ctx.Err()).Err()
		}
		if token, known = l.cachedToken(); !known { // another request may have authenticated
			var err error
			if token, err = l.authenticate(ctx, conn, local); err != nil {
				return nil, "", err
			}
			if local && token == memberspb.SendPassword {
				token = "Basic " + base64.StdEncoding.EncodeToString([]byte(l.user+":"+l.password))
			} else {
				l.setToken(token)
			}
		}
	}
	if token == "" {
		return ctx, "", nil
	}
	return metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, token), token, nil
}

// authenticate returns a new token, or "" if authentication is disabled.
func (l *authenticator) authenticate(
	ctx context.Context, conn *grpc.ClientConn, local bool,
) (string, error) {
	if local && !strings.Contains(l.user, ":") { // Basic credentials cannot have such a name
		ctx = metadata.AppendToOutgoingContext(ctx, memberspb.LocalLoginKey, "true")
	}
	resp, err := pb.NewAuthClient(conn).Authenticate(context.WithValue(ctx, sentKey{}, nil),
		&pb.AuthenticateRequest{Name: l.user, Password: l.password})
	if isEtcdError(err, rpctypes.ErrGRPCAuthNotEnabled) {
		return "", nil
	}
	return resp.GetToken(), err
}

// needsNoQuorum reports whether a member serves a request from its own data.
func needsNoQuorum(method string, req any) bool {
	switch req := req.(type) {
	case *pb.StatusRequest, *pb.HashKVRequest, *clusterspb.ClusterListRequest:
		return true
	case *pb.MemberListRequest:
		return !req.GetLinearizable()
	case interface{ GetSerializable() bool }:
		return req.GetSerializable()
	}
	return method == pb.Maintenance_Snapshot_FullMethodName
}

// unary is a grpc.UnaryClientInterceptor. A request whose token is rejected was not applied, so it
// is retried once with a new token.
func (l *authenticator) unary(
	ctx context.Context, method string, req, reply any, conn *grpc.ClientConn,
	invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
) error {
	if method == authenticateMethod {
		return invoke(ctx, method, req, reply, conn, opts...)
	}
	for again := false; ; again = true {
		with, token, err := l.withToken(ctx, conn, needsNoQuorum(method, req))
		if err != nil {
			return err
		}
		if err = invoke(with, method, req, reply, conn, opts...); err == nil || again ||
			!staleToken(err) {
			return err
		}
		l.invalidate(token)
	}
}

// stream is a grpc.StreamClientInterceptor.
func (l *authenticator) stream(
	ctx context.Context, d *grpc.StreamDesc, conn *grpc.ClientConn, method string,
	open grpc.Streamer, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	with, token, err := l.withToken(ctx, conn, needsNoQuorum(method, nil))
	if err != nil {
		return nil, err
	}
	s, err := open(with, d, conn, method, opts...)
	if err != nil {
		return nil, err
	}
	return &authStream{s, func() { l.invalidate(token) }}, nil
}

// authStream is a stream that was opened with a token. If the token is rejected, authStream
// invalidates it, so the caller's next stream gets a new one.
type authStream struct {
	grpc.ClientStream
	invalidate func()
}

func (s *authStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if resp, isWatch := m.(*pb.WatchResponse); staleToken(err) ||
		err == nil && isWatch && staleWatch(resp) {
		s.invalidate()
	}
	return err
}

// tokenErrors are the errors that a new token may resolve. ErrGRPCUserEmpty occurs when
// authentication was enabled after the client found it disabled.
var tokenErrors = []error{
	rpctypes.ErrGRPCInvalidAuthToken, rpctypes.ErrGRPCAuthOldRevision, rpctypes.ErrGRPCUserEmpty,
}

// staleToken reports whether a request was rejected for a reason that a new token may resolve.
func staleToken(err error) bool {
	return status.Code(err) == codes.Unauthenticated ||
		slices.ContainsFunc(tokenErrors, func(refused error) bool {
			return isEtcdError(err,
				refused)
		})
}

// staleWatch is like staleToken for watches, which are rejected in a response, not with a status.
func staleWatch(resp *pb.WatchResponse) bool {
	return resp.Canceled && slices.ContainsFunc(tokenErrors, func(refused error) bool {
		return resp.CancelReason == refused.Error()
	})
}

// isEtcdError reports whether err is the given etcd error. etcd's errors are identified by message.
func isEtcdError(err, known error) bool {
	return err != nil && status.Convert(err).Message() == status.Convert(known).Message()
}

// errNoUser is returned by Open for a password without a user.
var errNoUser = errors.New("a password is set without a user name")

// AuthRequest invokes one method of etcd's Auth service. The call is treated as a write: it is not
// retried once a member may have received it.
func AuthRequest[Req, Resp any](
	ctx context.Context, c *Client,
	call func(pb.AuthClient, context.Context, Req, ...grpc.CallOption) (Resp, error), req Req,
) (Resp, error) {
	return invoke(ctx, c, write, func(ctx context.Context, conn *grpc.ClientConn) (Resp, error) {
		return call(pb.NewAuthClient(conn), ctx, req)
	})
}
