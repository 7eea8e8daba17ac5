package differential

import (
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// responseTypes maps each command to the message that etcdctl prints with -w protobuf.
var responseTypes = map[string]proto.Message{
	"get": &pb.RangeResponse{}, "put": &pb.PutResponse{}, "del": &pb.DeleteRangeResponse{},
	"txn": &pb.TxnResponse{}, "watch": &pb.WatchResponse{},
	"lock": &pb.RangeResponse{}, "elect": &pb.RangeResponse{},
	"alarm list": &pb.AlarmResponse{}, "alarm disarm": &pb.AlarmResponse{},
	"move-leader": &pb.MoveLeaderResponse{},
	"member add":  &pb.MemberAddResponse{}, "member remove": &pb.MemberRemoveResponse{},
	"member update":  &pb.MemberUpdateResponse{},
	"member promote": &pb.MemberPromoteResponse{}, "member list": &pb.MemberListResponse{},
	"downgrade validate": &pb.DowngradeResponse{}, "downgrade enable": &pb.DowngradeResponse{},
	"downgrade cancel": &pb.DowngradeResponse{},
	"user add":         &pb.AuthUserAddResponse{}, "user delete": &pb.AuthUserDeleteResponse{},
	"user get": &pb.AuthUserGetResponse{}, "user list": &pb.AuthUserListResponse{},
	"user passwd":      &pb.AuthUserChangePasswordResponse{},
	"user grant-role":  &pb.AuthUserGrantRoleResponse{},
	"user revoke-role": &pb.AuthUserRevokeRoleResponse{},
	"role add":         &pb.AuthRoleAddResponse{}, "role delete": &pb.AuthRoleDeleteResponse{},
	"role get": &pb.AuthRoleGetResponse{}, "role list": &pb.AuthRoleListResponse{},
	"role grant-permission":  &pb.AuthRoleGrantPermissionResponse{},
	"role revoke-permission": &pb.AuthRoleRevokePermissionResponse{},
	"auth status":            &pb.AuthStatusResponse{},
	// For these, etcdctl prints only the header.
	"lease grant": &pb.ResponseHeader{}, "lease revoke": &pb.ResponseHeader{},
	"lease timetolive": &pb.ResponseHeader{}, "lease list": &pb.ResponseHeader{},
	"lease keep-alive": &pb.ResponseHeader{},
}

// renderProtobuf converts binary protobuf output to text with masked headers. Other output is
// returned unchanged.
func renderProtobuf(output string, c command) string {
	message, ok := responseTypes[c.args[0]]
	if !ok && len(c.args) > 1 {
		message, ok = responseTypes[strings.Join(c.args[:2], " ")]
	}
	if !ok || strings.HasPrefix(output, "Error: ") {
		return output
	}
	m := message.ProtoReflect().New().Interface()
	if err := proto.Unmarshal([]byte(output), m); err != nil {
		return output
	}
	maskHeaders(m.ProtoReflect())
	return text(m)
}
