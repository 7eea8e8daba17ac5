package rolling

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/util/wire"
)

// rawCodec sends bytes as they are, and discards the response.
type rawCodec struct{}

func (rawCodec) Marshal(v any) ([]byte, error) { return v.([]byte), nil }
func (rawCodec) Unmarshal([]byte, any) error   { return nil }
func (rawCodec) Name() string                  { return "proto" }

// suffixes are appended to an encoded request. Protobuf libraries disagree on all but the first.
var suffixes = []string{
	"",
	"\x7b\x74", // a group that ends with another number
	"\x78\xff\xff\xff\xff\xff\xff\xff\xff\xff\x7f", // a varint of more than 64 bits
	"\xf8\xff\xff\xff\x1f\x00",                     // a field number above the maximum
	"\x0d\x00\x00\x00\x00",                         // field 1 with the wrong wire type
}

type request struct {
	method string
	proto.Message
}

// unusualRequests returns requests of every type that etcd logs. They leave no user or role behind.
func unusualRequests() []request {
	const latin1 = "jos\xe9"
	key := []byte("k\xff")
	put := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key}}}
	read := func(r *pb.RangeRequest) *pb.TxnRequest {
		return &pb.TxnRequest{Success: []*pb.RequestOp{
			put, {Request: &pb.RequestOp_RequestRange{RequestRange: r}},
		}}
	}
	deep := &pb.TxnRequest{Success: []*pb.RequestOp{put}}
	for range 100 {
		deep = &pb.TxnRequest{Success: []*pb.RequestOp{
			{Request: &pb.RequestOp_RequestTxn{RequestTxn: deep}},
		}}
	}
	all := []request{
		{"KV/Put", &pb.PutRequest{Key: key, Value: key, PrevKv: true}},
		{"KV/Put", &pb.PutRequest{Key: []byte("missing"), IgnoreValue: true, IgnoreLease: true}},
		{"KV/Put", &pb.PutRequest{Key: key, Lease: math.MinInt64}},
		{"KV/DeleteRange", &pb.DeleteRangeRequest{Key: key, RangeEnd: []byte("a")}},
		{"KV/Txn", deep},
		{"KV/Txn", &pb.TxnRequest{Success: []*pb.RequestOp{put, {}}}},
		{"KV/Txn", read(&pb.RangeRequest{Key: key, Limit: -1, MinModRevision: -1})},
		{"KV/Txn", read(&pb.RangeRequest{Key: key, SortOrder: 9, SortTarget: 9})},
		{"KV/Txn", &pb.TxnRequest{Success: []*pb.RequestOp{put}, Compare: []*pb.Compare{
			{Key: key, Result: 9}, {Key: key, Target: 9},
			{Key: key, Result: pb.Compare_GREATER, TargetUnion: &pb.Compare_Value{Value: key}},
		}}},
		{"KV/DeleteRange", &pb.DeleteRangeRequest{Key: key}},
		{"KV/Compact", &pb.CompactionRequest{Revision: math.MinInt64}},
		{"KV/Compact", &pb.CompactionRequest{Revision: math.MaxInt64}},
		{"Lease/LeaseGrant", &pb.LeaseGrantRequest{ID: -5, TTL: math.MinInt64}},
		{"Lease/LeaseGrant", &pb.LeaseGrantRequest{ID: 6, TTL: math.MaxInt64}},
		{"Lease/LeaseRevoke", &pb.LeaseRevokeRequest{ID: -5}},
		{"Lease/LeaseRevoke", &pb.LeaseRevokeRequest{}},
		{"Maintenance/Alarm", &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE}},
		{"Maintenance/Alarm", &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, Alarm: 9}},
		{"Cluster/MemberRemove", &pb.MemberRemoveRequest{ID: 1}},
		{"Cluster/MemberPromote", &pb.MemberPromoteRequest{ID: 1}},
		{"Cluster/MemberAdd", &pb.MemberAddRequest{PeerURLs: []string{latin1}}},
	}
	for _, name := range []string{latin1, "a\x00/b", ""} {
		grant := func(p *authpb.Permission) request {
			return request{"Auth/RoleGrantPermission",
				&pb.AuthRoleGrantPermissionRequest{Name: name, Perm: p}}
		}
		all = append(all, []request{
			{"Auth/UserAdd", &pb.AuthUserAddRequest{
				Name: name, Password: strings.Repeat(latin1, 30),
				Options: &authpb.UserAddOptions{NoPassword: true},
			}},
			{"Auth/UserChangePassword",
				&pb.AuthUserChangePasswordRequest{Name: name, HashedPassword: latin1}},
			{"Auth/RoleAdd", &pb.AuthRoleAddRequest{Name: name}},
			grant(&authpb.Permission{PermType: 9, Key: key}), grant(&authpb.Permission{}),
			{"Auth/UserGrantRole", &pb.AuthUserGrantRoleRequest{User: name, Role: name}},
			{"Auth/Authenticate", &pb.AuthenticateRequest{Name: name, Password: latin1}},
			{"Auth/UserGet", &pb.AuthUserGetRequest{Name: name}},
			{"Auth/RoleGet", &pb.AuthRoleGetRequest{Role: name}},
			{"Auth/UserList", &pb.AuthUserListRequest{}},
			{"Auth/RoleList", &pb.AuthRoleListRequest{}},
			{"Auth/AuthStatus", &pb.AuthStatusRequest{}},
			{"Auth/RoleRevokePermission", &pb.AuthRoleRevokePermissionRequest{Role: name, Key: key}},
			{"Auth/UserRevokeRole", &pb.AuthUserRevokeRoleRequest{Name: name, Role: name}},
			{"Auth/RoleDelete", &pb.AuthRoleDeleteRequest{Role: name}},
			{"Auth/UserDelete", &pb.AuthUserDeleteRequest{Name: name}},
		}...)
	}
	return all
}

// fatalRequests make some releases of etcd exit, so only the Kvorum member receives them.
var fatalRequests = []request{
	{"Maintenance/Alarm", &pb.AlarmRequest{Action: 9, Alarm: 9}},
	{"Maintenance/Alarm", &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: 9}},
	{"Auth/RoleGrantPermission", &pb.AuthRoleGrantPermissionRequest{Name: "reader"}},
	{"Auth/RoleAdd", &pb.AuthRoleAddRequest{Name: strings.Repeat("x", 40_000)}},
}

// TestUnusualRequests sends malformed and unusual requests to an etcd member and to a Kvorum member
// of one cluster, as root and without credentials. All members must survive, and agree on the data.
func TestUnusualRequests(t *testing.T) {
	forVersions(t, "3.5", func(t *testing.T, version string) {
		c := startEtcd(t, setup{version: version, size: 3, auth: true})
		x := mixed{rollout: c, etcd: c.Leader()}
		x.kvorum = c.Others(x.etcd)[0]
		c.restart(x.kvorum, "kvorum")
		for m, requests := range map[*member][]request{
			x.etcd: unusualRequests(), x.kvorum: slices.Concat(unusualRequests(), fatalRequests),
		} {
			anonymous, root := m.NewConn(), m.Etcd().ActiveConnection()
			for i, suffix := range suffixes {
				if !*all && i != map[*member]int{x.etcd: 1, x.kvorum: 4}[m] {
					continue // sample a suffix that this member accepts and the other does not
				}
				for _, r := range requests {
					data := append(ok(wire.MarshalLax(r.Message))(t), suffix...)
					for _, conn := range []*grpc.ClientConn{anonymous, root} {
						ctx, cancel := context.WithTimeout(c.Ctx, *stepMax/10)
						_ = conn.Invoke(ctx, "/etcdserverpb."+r.method, data, nil,
							grpc.ForceCodec(rawCodec{})) // most are rejected
						if cancel(); c.Ctx.Err() != nil {
							t.Fatalf("%s %.100q: %v", r.method, data, context.Cause(c.Ctx))
						}
					}
				}
				x.expectSameRevisions()
			}
		}
		c.expectStatus("following", "possible")
		for _, program := range []string{"kvorum", version} {
			c.restart(x.kvorum, program)
			x.expectSameRevisions()
		}
	})
}

// expectSameRevisions checks that both members have applied the same number of changes.
func (x mixed) expectSameRevisions() {
	x.T.Helper()
	x.Until("the revisions are equal", func(ctx context.Context) error {
		var got []string
		for _, m := range []*member{x.etcd, x.kvorum} {
			keys, err := m.Etcd().Get(ctx, "k", clientv3.WithPrefix())
			if err != nil {
				return err
			}
			auth, err := m.Etcd().AuthStatus(ctx)
			if err != nil {
				return err
			}
			got = append(got, fmt.Sprint(keys.Header.Revision, keys.Count, auth.AuthRevision))
		}
		if got[0] != got[1] {
			return fmt.Errorf("etcd has %s, and Kvorum has %s", got[0], got[1])
		}
		return nil
	})
}
