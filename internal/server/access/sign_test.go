package access

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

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
