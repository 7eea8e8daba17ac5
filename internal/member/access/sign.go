package access

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
)

// Sign returns the request header that identifies the caller, which the state machine uses to
// authorize the request at apply time. If this member would reject the request, Sign catches up and
// checks again. A second rejection is final, and the request is not proposed.
func (a *Authorizer) Sign(
	ctx context.Context, c auth.Caller, req proto.Message,
) (*pb.RequestHeader, error) {
	for caughtUp := false; ; caughtUp = true {
		who, table, err := a.identifyBlocking(ctx, c)
		var by *pb.RequestHeader
		if err == nil {
			by, err = a.signAs(c, who, table, req)
			if err != nil && caughtUp && a.unguarded != nil && a.unguarded(req) {
				return signUnguarded(who, table, req), nil
			}
		}
		if caughtUp || !MayBeStale(err) {
			a.logUnknownUser(c, who, err)
			return by, err
		}
		if err := a.catchUp(ctx); err != nil {
			return nil, err
		}
	}
}

// signUnguarded returns the header for a write that requires no permission. It names root, because
// the state machine has only the current rules. A revoke keeps the caller's identity: the lease may
// have keys by the time the request is applied.
func signUnguarded(who auth.Identity, table *auth.State, req proto.Message) *pb.RequestHeader {
	if command.Of(req).LeaseRevoke != nil {
		return &pb.RequestHeader{Username: who.User, AuthRevision: who.Revision}
	}
	return &pb.RequestHeader{Username: auth.Root, AuthRevision: table.Revision()}
}

// SignNow is like Sign, but does not block. If it returns ErrWouldBlock or an error for which
// MayBeStale is true, the caller must use Sign.
func (a *Authorizer) SignNow(c auth.Caller, req proto.Message) (*pb.RequestHeader, error) {
	table := a.store.Auth()
	if !table.Enabled() {
		return nil, nil
	}
	who, err := a.identify(c, table)
	if err != nil {
		return nil, err
	}
	return a.signAs(c, who, table, req)
}

func (a *Authorizer) signAs(
	c auth.Caller, who auth.Identity, table *auth.State, req proto.Message,
) (*pb.RequestHeader, error) {
	if !table.Enabled() {
		return nil, nil
	}
	if !c.IsInternal() {
		if err := command.OperationOf(req).Authorize(table, who, a.store); err != nil {
			return nil, err
		}
	}
	return &pb.RequestHeader{Username: who.User, AuthRevision: who.Revision}, nil
}

// MayBeStale reports whether err is a rejection that a newer auth state might not cause.
func MayBeStale(err error) bool {
	for _, e := range []error{
		auth.ErrPermissionDenied, auth.ErrUserNotFound, auth.ErrUserEmpty, auth.ErrOldRevision,
		auth.ErrFailed, auth.ErrInvalidToken,
	} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}
