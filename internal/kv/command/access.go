package command

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/auth"
)

// MayChangeAccess reports whether the operation can change which callers are admitted, or what they
// may do. While authentication is disabled, only enabling it can.
func (o Operation) MayChangeAccess(authEnabled bool) bool {
	if o.next != nil && o.next.MayChangeAccess(authEnabled) {
		return true
	}
	switch r := o.request.(type) {
	case *pb.AuthEnableRequest:
		return true
	case *pb.InternalAuthenticateRequest:
		return authEnabled && auth.IsRevocation(r)
	case *pb.AuthDisableRequest, *pb.AuthUserAddRequest, *pb.AuthUserDeleteRequest,
		*pb.AuthUserChangePasswordRequest, *pb.AuthUserGrantRoleRequest,
		*pb.AuthUserRevokeRoleRequest, *pb.AuthRoleAddRequest, *pb.AuthRoleDeleteRequest,
		*pb.AuthRoleGrantPermissionRequest, *pb.AuthRoleRevokePermissionRequest:
		return authEnabled
	}
	return false
}
