package access

import (
	"context"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
)

func TestUnguardedRevokeIsNotSignedAsRoot(t *testing.T) {
	var anonymous auth.Identity
	revoke := signUnguarded(anonymous, auth.Empty(), &pb.LeaseRevokeRequest{ID: 1})
	grant := signUnguarded(anonymous, auth.Empty(), &pb.LeaseGrantRequest{ID: 1})
	if revoke.Username != "" || revoke.AuthRevision != 0 || grant.Username != auth.Root {
		t.Errorf("signed a revoke as %v, and a grant as %v", revoke, grant)
	}
}

func TestDeniedWriteIsCheckedAgainAfterCatchingUp(t *testing.T) {
	for _, tc := range []struct {
		granted, unguarded bool
		signer             string // empty for a denial
	}{{false, false, ""}, {true, false, "guest"}, {false, true, auth.Root}, {true, true, "guest"}} {
		a, s := newAuthorizer(t, true)
		a.unguarded = func(proto.Message) bool { return tc.unguarded }
		a.catchUp = func(context.Context) error {
			if tc.granted {
				grant := &pb.AuthUserGrantRoleRequest{User: "guest", Role: auth.Root}
				s.apply(&pb.InternalRaftRequest{AuthUserGrantRole: grant})
			}
			return nil
		}
		guest, put := auth.Caller{CommonName: "guest"}, &pb.PutRequest{Key: []byte("k")}
		_, err := a.SignNow(guest, put)
		expectError(t, err, auth.ErrPermissionDenied)
		header, err := a.Sign(t.Context(), guest, put)
		if header.GetUsername() != tc.signer || (err != nil) != (tc.signer == "") {
			t.Errorf("%+v: %v, %v", tc, header, err)
		}
	}
}
