package etcd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	reflectionv1 "google.golang.org/grpc/reflection/grpc_reflection_v1"
	reflectionv1alpha "google.golang.org/grpc/reflection/grpc_reflection_v1alpha"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/api/etcd/v3electionpb"
	"github.com/kvorum/kvorum/internal/api/etcd/v3lockpb"
	"github.com/kvorum/kvorum/internal/api/grpcserver"
	"github.com/kvorum/kvorum/internal/feature/witness"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/access"
	"github.com/kvorum/kvorum/internal/util/protoreg"
	"github.com/kvorum/kvorum/replica"
)

// The callers: anonymous; a user who may read and write the prefix a/; a user who may read and
// write only the prefix b/; and root.
var callers = []string{"", "user", "wrong", "root"}

// The sets of callers that a request may be allowed for.
const (
	anyone   = "-user wrong root-"
	users    = "user wrong root"
	onlyUser = "user root"
	onlyRoot = "root"
)

func isAllowed(who, caller string) bool {
	if caller == "" {
		return who == anyone
	}
	return strings.Contains(who, caller)
}

// authRow is one variant of a request to one method. For a stream, the request is sent and the
// first response is checked.
type authRow struct {
	method, form string
	req          proto.Message
	who          string
	after        func(t *testing.T, s *member.Server) // undoes the effect of root's request
}

// Test leases: foreignLease has a key that only root may write, ownLease a key that user may write,
// and spareLease exists to be revoked.
const (
	foreignLease = 77
	ownLease     = 78
	spareLease   = 79
)

func authRows() []authRow {
	a, z, open := []byte("a/1"), []byte("z/3"), []byte{0} // distinct from the leased keys
	put := func(p *pb.PutRequest) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: p}}
	}
	get := func(r *pb.RangeRequest) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}}
	}
	del := func(r *pb.DeleteRangeRequest) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: r}}
	}
	txn := func(ops ...*pb.RequestOp) *pb.TxnRequest { return &pb.TxnRequest{Success: ops} }
	nested := func(ops ...*pb.RequestOp) *pb.TxnRequest {
		return txn(&pb.RequestOp{
			Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Failure: ops}},
		})
	}
	watch := func(w *pb.WatchCreateRequest) *pb.WatchRequest {
		return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: w}}
	}
	leader := func(name string) *v3electionpb.LeaderKey {
		return &v3electionpb.LeaderKey{
			Name: []byte(name), Key: []byte(name + "/0"), Rev: 1, Lease: ownLease,
		}
	}
	const kv, lease, maintenance, cluster, authS = "etcdserverpb.KV/", "etcdserverpb.Lease/",
		"etcdserverpb.Maintenance/", "etcdserverpb.Cluster/", "etcdserverpb.Auth/"
	return []authRow{
		{kv + "Range", "plain", &pb.RangeRequest{Key: a}, onlyUser, nil},
		{kv + "Range", "serializable", &pb.RangeRequest{Key: a, Serializable: true}, onlyUser, nil},
		{kv + "Range", "range end", &pb.RangeRequest{Key: a, RangeEnd: open}, onlyRoot, nil},
		{kv + "Range", "all keys", &pb.RangeRequest{Key: open, RangeEnd: open}, onlyRoot, nil},
		{kv + "RangeStream", "plain", &pb.RangeRequest{Key: a}, onlyUser, nil},
		{kv + "RangeStream", "range end", &pb.RangeRequest{Key: a, RangeEnd: open}, onlyRoot, nil},
		{kv + "Put", "plain", &pb.PutRequest{Key: a}, onlyUser, nil},
		{kv + "Put", "prev_kv", &pb.PutRequest{Key: a, PrevKv: true}, onlyUser, nil},
		{kv + "Put", "prev_kv of another key", &pb.PutRequest{Key: z, PrevKv: true}, onlyRoot, nil},
		{
			kv + "Put", "prev_kv without reading", &pb.PutRequest{Key: []byte("w"), PrevKv: true},
			onlyRoot, nil,
		},
		{kv + "Put", "lease", &pb.PutRequest{Key: a, Lease: ownLease}, onlyUser, nil},
		{
			kv + "Put", "lease of others' keys", &pb.PutRequest{Key: a, Lease: foreignLease},
			onlyRoot, func(t *testing.T, s *member.Server) {
				// Detach the key from the lease again.
				if _, err := s.Keys.Put(auth.Internal(t.Context()),
					&pb.PutRequest{Key: a}); err != nil {
					t.Fatal(err)
				}
			},
		},
		{kv + "DeleteRange", "plain", &pb.DeleteRangeRequest{Key: []byte("a/2")}, onlyUser, nil},
		{
			kv + "DeleteRange", "prev_kv without reading",
			&pb.DeleteRangeRequest{Key: []byte("w"), PrevKv: true}, onlyRoot, nil,
		},
		{
			kv + "DeleteRange", "range end",
			&pb.DeleteRangeRequest{Key: []byte("zz"), RangeEnd: open}, onlyRoot, nil,
		},
		{
			kv + "Txn", "plain", txn(get(&pb.RangeRequest{Key: a}), put(&pb.PutRequest{Key: a})),
			onlyUser, nil,
		},
		{kv + "Txn", "read only", txn(get(&pb.RangeRequest{Key: z})), onlyRoot, nil},
		{kv + "Txn", "compare", &pb.TxnRequest{Compare: []*pb.Compare{{Key: z}}}, onlyRoot, nil},
		{kv + "Txn", "nested", nested(put(&pb.PutRequest{Key: z})), onlyRoot, nil},
		{kv + "Txn", "nested, own key", nested(put(&pb.PutRequest{Key: a})), onlyUser, nil},
		{kv + "Txn", "nested read", nested(get(&pb.RangeRequest{Key: z})), onlyRoot, nil},
		{
			kv + "Txn", "prev_kv", nested(put(&pb.PutRequest{Key: []byte("w"), PrevKv: true})),
			onlyRoot, nil,
		},
		{
			kv + "Txn", "lease", nested(put(&pb.PutRequest{Key: a, Lease: foreignLease})), onlyRoot,
			nil,
		},
		{
			kv + "Txn", "range end", nested(get(&pb.RangeRequest{Key: a, RangeEnd: open})),
			onlyRoot, nil,
		},
		{
			kv + "Txn", "range end of a deletion",
			nested(del(&pb.DeleteRangeRequest{Key: []byte("zz"), RangeEnd: open})), onlyRoot, nil,
		},
		{kv + "Compact", "plain", &pb.CompactionRequest{Revision: 1}, onlyRoot, nil},

		{"etcdserverpb.Watch/Watch", "plain", watch(&pb.WatchCreateRequest{Key: a}), onlyUser, nil},
		{
			"etcdserverpb.Watch/Watch", "one key", watch(&pb.WatchCreateRequest{Key: z}), onlyRoot,
			nil,
		},
		{
			"etcdserverpb.Watch/Watch", "prev_kv",
			watch(&pb.WatchCreateRequest{Key: z, PrevKv: true}), onlyRoot, nil,
		},
		{
			"etcdserverpb.Watch/Watch", "write only",
			watch(&pb.WatchCreateRequest{Key: []byte("w")}), onlyRoot, nil,
		},
		{"etcdserverpb.Watch/Watch", "no key", watch(&pb.WatchCreateRequest{}), onlyRoot, nil},
		{
			"etcdserverpb.Watch/Watch", "range end",
			watch(&pb.WatchCreateRequest{Key: a, RangeEnd: open}), onlyRoot, nil,
		},

		{lease + "LeaseGrant", "plain", &pb.LeaseGrantRequest{TTL: 100}, users, nil},
		{lease + "LeaseRevoke", "lease", &pb.LeaseRevokeRequest{ID: spareLease}, onlyRoot, nil},
		{lease + "LeaseKeepAlive", "plain", &pb.LeaseKeepAliveRequest{ID: ownLease}, onlyUser, nil},
		{
			lease + "LeaseKeepAlive", "lease", &pb.LeaseKeepAliveRequest{ID: foreignLease},
			onlyRoot, nil,
		},
		{
			lease + "LeaseTimeToLive", "plain", &pb.LeaseTimeToLiveRequest{ID: foreignLease}, users,
			nil,
		},
		{
			lease + "LeaseTimeToLive", "keys", &pb.LeaseTimeToLiveRequest{ID: ownLease, Keys: true},
			onlyUser, nil,
		},
		{
			lease + "LeaseTimeToLive", "lease",
			&pb.LeaseTimeToLiveRequest{ID: foreignLease, Keys: true}, onlyRoot, nil,
		},
		{lease + "LeaseLeases", "lease", &pb.LeaseLeasesRequest{}, onlyRoot, nil},

		{"kvorum.v1.History/Key", "plain", &keyspb.HistoryRequest{Key: a}, onlyUser, nil},
		{
			"kvorum.v1.History/Key", "write only",
			&keyspb.HistoryRequest{Key: []byte("w"), Serializable: true}, onlyRoot, nil,
		},
		{
			"kvorum.v1.Past/Range", "plain",
			&keyspb.PastRangeRequest{Range: &pb.RangeRequest{Key: a}}, onlyUser, nil,
		},
		{
			"kvorum.v1.Past/Range", "open end", &keyspb.PastRangeRequest{
				Range: &pb.RangeRequest{Key: a, RangeEnd: []byte{0}},
				At:    &keyspb.Moment{UnixMillis: 1},
			}, onlyRoot, nil,
		},
		{"kvorum.v1.Past/Changes", "plain", &keyspb.ChangesRequest{Key: a}, onlyUser, nil},
		{
			"kvorum.v1.Past/Changes", "write only", &keyspb.ChangesRequest{Key: []byte("w")},
			onlyRoot, nil,
		},
		{
			"kvorum.v1.Undo/Check", "write only",
			&keyspb.UndoCheckRequest{Key: []byte("w")}, onlyUser, nil,
		},
		{
			"kvorum.v1.Undo/Check", "open end",
			&keyspb.UndoCheckRequest{Key: a, RangeEnd: []byte{0}}, onlyRoot, nil,
		},
		{"kvorum.v1.Sizes/List", "plain", &keyspb.SizesRequest{Prefix: a}, onlyUser, nil},
		{"kvorum.v1.Sizes/List", "all keys", &keyspb.SizesRequest{}, onlyRoot, nil},
		{
			"kvorum.v1.Quotas/Set", "plain", &keyspb.QuotaSetRequest{Prefix: a, MaxKeys: 9},
			onlyRoot, nil,
		},
		{"kvorum.v1.DryRun/Txn", "plain", dryRunOfPut(a), onlyUser, nil},
		{"kvorum.v1.DryRun/Txn", "another key", dryRunOfPut([]byte("z")), onlyRoot, nil},
		{"kvorum.v1.Quotas/List", "plain", &keyspb.QuotaListRequest{}, users, nil},
		{"kvorum.v1.Quotas/Delete", "plain", &keyspb.QuotaDeleteRequest{Prefix: a}, onlyRoot, nil},

		{cluster + "MemberList", "plain", &pb.MemberListRequest{}, users, nil},
		{"kvorum.v1.Members/List", "plain", &memberspb.ListRequest{}, users, nil},
		{
			"kvorum.v1.Witnesses/Change", "plain",
			&memberspb.WitnessChangeRequest{Action: memberspb.WitnessChangeRequest_REMOVE},
			onlyRoot, nil,
		},
		{
			"kvorum.v1.Members/Replace", "plain",
			&memberspb.ReplaceRequest{Old: 1, PeerUrls: []string{"http://127.0.0.1:1"}}, onlyRoot,
			nil,
		},
		{
			cluster + "MemberList", "linearizable", &pb.MemberListRequest{Linearizable: true},
			users, nil,
		},
		{cluster + "MemberAdd", "plain", &pb.MemberAddRequest{}, onlyRoot, nil},
		{cluster + "MemberRemove", "plain", &pb.MemberRemoveRequest{ID: 1}, onlyRoot, nil},
		{cluster + "MemberUpdate", "plain", &pb.MemberUpdateRequest{ID: 1}, onlyRoot, nil},
		{cluster + "MemberPromote", "plain", &pb.MemberPromoteRequest{ID: 1}, onlyRoot, nil},

		{maintenance + "Alarm", "plain", &pb.AlarmRequest{}, users, nil},
		{
			maintenance + "Alarm", "raise",
			&pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, Alarm: pb.AlarmType_NOSPACE},
			onlyRoot, nil,
		},
		{maintenance + "Status", "plain", &pb.StatusRequest{}, users, nil},
		{maintenance + "Defragment", "plain", &pb.DefragmentRequest{}, onlyRoot, nil},
		{maintenance + "Hash", "plain", &pb.HashRequest{}, onlyRoot, nil},
		{maintenance + "HashKV", "plain", &pb.HashKVRequest{}, onlyRoot, nil},
		{maintenance + "Snapshot", "plain", &pb.SnapshotRequest{}, onlyRoot, nil},
		{maintenance + "MoveLeader", "plain", &pb.MoveLeaderRequest{TargetID: 1}, onlyRoot, nil},
		{maintenance + "Downgrade", "plain", &pb.DowngradeRequest{Version: "3.6.0"}, onlyRoot, nil},

		{authS + "AuthEnable", "plain", &pb.AuthEnableRequest{}, onlyRoot, nil},
		{authS + "AuthStatus", "plain", &pb.AuthStatusRequest{}, anyone, nil},
		{
			authS + "Authenticate", "plain",
			&pb.AuthenticateRequest{Name: "user", Password: "user"}, anyone, nil,
		},
		{
			authS + "UserAdd", "plain",
			&pb.AuthUserAddRequest{
				Name: "ghost", Options: &authpb.UserAddOptions{NoPassword: true},
			}, onlyRoot, nil,
		},
		{authS + "UserGet", "plain", &pb.AuthUserGetRequest{Name: "root"}, onlyRoot, nil},
		{authS + "UserGet", "oneself", &pb.AuthUserGetRequest{Name: "user"}, onlyUser, nil},
		{authS + "UserList", "plain", &pb.AuthUserListRequest{}, onlyRoot, nil},
		{authS + "UserDelete", "plain", &pb.AuthUserDeleteRequest{Name: "ghost"}, onlyRoot, nil},
		{
			authS + "UserChangePassword", "plain",
			&pb.AuthUserChangePasswordRequest{Name: "wrong", Password: "wrong"}, onlyRoot,
			func(*testing.T, *member.Server) {},
		},
		{
			authS + "UserGrantRole", "plain",
			&pb.AuthUserGrantRoleRequest{User: "wrong", Role: "nothing"}, onlyRoot, nil,
		},
		{
			authS + "UserRevokeRole", "plain",
			&pb.AuthUserRevokeRoleRequest{Name: "wrong", Role: "nothing"}, onlyRoot, nil,
		},
		{authS + "RoleAdd", "plain", &pb.AuthRoleAddRequest{Name: "ghost"}, onlyRoot, nil},
		{authS + "RoleGet", "plain", &pb.AuthRoleGetRequest{Role: "root"}, onlyRoot, nil},
		{authS + "RoleGet", "own role", &pb.AuthRoleGetRequest{Role: "ra"}, onlyUser, nil},
		{authS + "RoleList", "plain", &pb.AuthRoleListRequest{}, onlyRoot, nil},
		{authS + "RoleDelete", "plain", &pb.AuthRoleDeleteRequest{Role: "ghost"}, onlyRoot, nil},
		{
			authS + "RoleGrantPermission", "plain",
			&pb.AuthRoleGrantPermissionRequest{Name: "nothing", Perm: &authpb.Permission{Key: a}},
			onlyRoot, nil,
		},
		{
			authS + "RoleRevokePermission", "plain",
			&pb.AuthRoleRevokePermissionRequest{Role: "nothing", Key: a}, onlyRoot, nil,
		},
		{
			authS + "AuthDisable", "plain", &pb.AuthDisableRequest{}, onlyRoot,
			func(t *testing.T, s *member.Server) {
				if _, err := s.Accounts.AuthEnable(t.Context(),
					&pb.AuthEnableRequest{}); err != nil {
					t.Fatal(err)
				}
			},
		},

		{
			"v3lockpb.Lock/Lock", "plain", &v3lockpb.LockRequest{Name: []byte("z/lock")}, onlyRoot,
			nil,
		},
		{
			"v3lockpb.Lock/Unlock", "plain", &v3lockpb.UnlockRequest{Key: []byte("a/lock")},
			onlyUser, nil,
		},
		{
			"v3lockpb.Lock/Unlock", "others' lock", &v3lockpb.UnlockRequest{Key: []byte("z/lock")},
			onlyRoot, nil,
		},
		{
			"v3electionpb.Election/Campaign", "lease",
			&v3electionpb.CampaignRequest{Name: []byte("z/vote"), Lease: ownLease}, onlyRoot, nil,
		},
		{
			"v3electionpb.Election/Proclaim", "plain",
			&v3electionpb.ProclaimRequest{Leader: leader("z/vote")}, onlyRoot, nil,
		},
		{
			"v3electionpb.Election/Leader", "plain",
			&v3electionpb.LeaderRequest{Name: []byte("z/vote")}, onlyRoot, nil,
		},
		// Observe comes after Campaign, so that there is a leader.
		{
			"v3electionpb.Election/Observe", "plain",
			&v3electionpb.LeaderRequest{Name: []byte("z/vote")}, onlyRoot, nil,
		},
		{
			"v3electionpb.Election/Resign", "plain",
			&v3electionpb.ResignRequest{Leader: leader("z/vote")}, onlyRoot, nil,
		},

		// As in etcd, these methods are public because they reveal no stored data.
		{"grpc.health.v1.Health/Check", "plain", &healthpb.HealthCheckRequest{}, anyone, nil},
		{"grpc.health.v1.Health/List", "plain", &healthpb.HealthListRequest{}, anyone, nil},
		{"grpc.health.v1.Health/Watch", "plain", &healthpb.HealthCheckRequest{}, anyone, nil},
		{
			"grpc.reflection.v1.ServerReflection/ServerReflectionInfo", "plain",
			&reflectionv1.ServerReflectionRequest{}, anyone, nil,
		},
		{
			"grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo", "plain",
			//lint:ignore SA1019 the server offers this deprecated service, so the test covers it
			&reflectionv1alpha.ServerReflectionRequest{}, anyone, nil,
		},
	}
}

// openAuthMember starts a member with authentication enabled and with the test's users, keys and
// leases. It returns a connection and the users' tokens.
func openAuthMember(t *testing.T) (
	*member.Server, *grpc.ClientConn, *grpcserver.Server, map[string]string,
) {
	t.Helper()
	s, err := member.Open(member.Config{
		DataDir: "data", FS: vfs.NewMem(),
		Limits: replica.Limits{SegmentBytes: 64 << 10},
		Tuning: member.Tuning{
			TickInterval:   5 * time.Millisecond,
			Authentication: access.Authentication{BcryptCost: 4},
		},
	}, witness.Attach)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	select {
	case <-s.Ready():
	case <-t.Context().Done():
		t.Fatal("not ready")
	}
	conn, g, _ := open(t, MemberOf(s))
	ctx := t.Context()
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, id := range []int64{foreignLease, ownLease, spareLease} {
		check(s.Leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: id, TTL: 1000}))
	}
	check(s.Keys.Put(ctx, &pb.PutRequest{Key: []byte("z/1"), Lease: foreignLease}))
	check(s.Keys.Put(ctx, &pb.PutRequest{Key: []byte("a/own"), Lease: ownLease}))
	check(s.Keys.Put(ctx, &pb.PutRequest{Key: []byte("z/2"), Lease: spareLease}))
	check(s.Keys.Put(ctx, &pb.PutRequest{Key: []byte("w"), Value: []byte("secret")}))
	rpc := pb.NewAuthClient(conn)
	for user, role := range map[string]string{"root": "root", "user": "ra", "wrong": "rb"} {
		check(rpc.UserAdd(ctx, &pb.AuthUserAddRequest{Name: user, Password: user}))
		check(rpc.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: role}))
		check(rpc.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: user, Role: role}))
	}
	grant := func(role string, kind authpb.Permission_Type, key, end string) {
		check(rpc.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{
			Name: role,
			Perm: &authpb.Permission{PermType: kind, Key: []byte(key), RangeEnd: []byte(end)},
		}))
	}
	grant("ra", authpb.Permission_READWRITE, "a/", "a0")
	grant("ra", authpb.Permission_WRITE, "w", "")
	grant("rb", authpb.Permission_READWRITE, "b/", "b0")
	check(rpc.AuthEnable(ctx, &pb.AuthEnableRequest{}))
	return s, conn, g, tokensOf(t, conn)
}

func tokensOf(t *testing.T, conn *grpc.ClientConn) map[string]string {
	t.Helper()
	tokens := make(map[string]string)
	for _, user := range callers[1:] {
		resp, err := pb.NewAuthClient(conn).Authenticate(t.Context(), &pb.AuthenticateRequest{
			Name: user, Password: user,
		})
		if err != nil {
			t.Fatal(err)
		}
		tokens[user] = resp.Token
	}
	return tokens
}

// invoke sends a request to any method and returns the first response.
func invoke(
	ctx context.Context, conn *grpc.ClientConn, m protoreflect.MethodDescriptor, req proto.Message,
) (proto.Message, error) {
	kind, err := protoregistry.GlobalTypes.FindMessageByName(m.Output().FullName())
	if err != nil {
		kind, err = protoreg.Types.FindMessageByName(m.Output().FullName())
	}
	if err != nil {
		return nil, err
	}
	resp := kind.New().Interface()
	full := fmt.Sprintf("/%s/%s", m.Parent().FullName(), m.Name())
	if !m.IsStreamingClient() && !m.IsStreamingServer() {
		return resp, conn.Invoke(ctx, full, req, resp)
	}
	ctx, end := context.WithCancel(ctx)
	defer end()
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true},
		full)
	if err != nil {
		return nil, err
	}
	if err := stream.SendMsg(req); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if !m.IsStreamingClient() {
		if err := stream.CloseSend(); err != nil {
			return nil, err
		}
	}
	return resp, stream.RecvMsg(resp)
}

// isDenied reports whether a response is an authentication or authorization failure.
func isDenied(resp proto.Message, err error) bool {
	text := status.Convert(err).Message()
	if w, ok := resp.(*pb.WatchResponse); ok && err == nil {
		text = w.CancelReason
	}
	for _, e := range []error{
		rpctypes.ErrGRPCUserEmpty, rpctypes.ErrGRPCPermissionDenied, rpctypes.ErrGRPCUserNotFound,
		rpctypes.ErrGRPCInvalidAuthToken, rpctypes.ErrGRPCAuthOldRevision,
	} {
		if strings.Contains(text, status.Convert(e).Message()) {
			return true
		}
	}
	return false
}

// TestAuthorizationTable calls every method of every registered service, in every variant, as
// each caller. It fails if a method has no row.
func TestAuthorizationTable(t *testing.T) {
	s, conn, g, tokens := openAuthMember(t)
	methods := make(map[string]protoreflect.MethodDescriptor)
	for name := range g.GetServiceInfo() {
		d, err := protoreg.Files.FindDescriptorByName(protoreflect.FullName(name))
		if err != nil {
			t.Fatal(err)
		}
		list := d.(protoreflect.ServiceDescriptor).Methods()
		for i := range list.Len() {
			methods[name+"/"+string(list.Get(i).Name())] = list.Get(i)
		}
	}
	seen := make(map[string]bool)
	for _, row := range authRows() {
		m := methods[row.method]
		if m == nil {
			t.Errorf("%s is in the table but is not registered", row.method)
			continue
		}
		seen[row.method] = true
		for _, caller := range callers { // root goes last, because its request takes effect
			ctx := t.Context()
			if caller != "" {
				ctx = metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC,
					tokens[caller])
			}
			resp, err := invoke(ctx, conn, m, proto.Clone(row.req))
			if status.Code(err) == codes.Unimplemented {
				continue // nothing to authorize
			}
			if got, want := !isDenied(resp, err), isAllowed(row.who, caller); got != want {
				t.Errorf("%s, %s, by %q: allowed %t, want %t (%v, %v)", row.method, row.form,
					caller,
					got, want, resp, err)
			}
		}
		if row.after != nil {
			row.after(t, s)
			tokens = tokensOf(t, conn)
		}
	}
	for name := range methods {
		if !seen[name] {
			t.Errorf("%s has no row in the table: add one with the allowed callers", name)
		}
	}
}

// TestCredentialFormats sends a token in each format that clients use, and a password.
func TestCredentialFormats(t *testing.T) {
	_, conn, _, tokens := openAuthMember(t)
	kv := pb.NewKVClient(conn)
	for _, c := range []struct {
		key, value string
		want       error
	}{
		{"token", tokens["user"], nil},
		{"authorization", tokens["user"], nil},
		{"authorization", "Bearer " + tokens["user"], nil},
		{"token", "Bearer " + tokens["user"], nil},
		{"authorization", "Basic dXNlcjp1c2Vy", nil}, // user:user
		{"authorization", "Basic dXNlcjpubw==", rpctypes.ErrGRPCAuthFailed},
		{"authorization", "Basic ?", rpctypes.ErrGRPCInvalidAuthToken},
		{"token", "", rpctypes.ErrGRPCInvalidAuthToken},
		{"token", "no token", rpctypes.ErrGRPCInvalidAuthToken},
		{"token", "abcdefghijklmnop.18446744073709551615", rpctypes.ErrGRPCInvalidAuthToken},
		{"token", tokens["wrong"], rpctypes.ErrGRPCPermissionDenied},
		{"other", tokens["user"], rpctypes.ErrGRPCUserEmpty},
	} {
		_, err := kv.Range(metadata.AppendToOutgoingContext(t.Context(), c.key, c.value),
			&pb.RangeRequest{Key: []byte("a/1")})
		if status.Convert(err).Message() != status.Convert(c.want).Message() ||
			status.Code(err) != status.Code(c.want) {
			t.Errorf("%s %q: %v, want %v", c.key, c.value, err, c.want)
		}
	}
	if slices.Contains([]string{tokens["user"], tokens["root"]}, tokens["wrong"]) {
		t.Error("two users have the same token")
	}
}

func dryRunOfPut(key []byte) *keyspb.DryRunRequest {
	put := &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key}}
	return &keyspb.DryRunRequest{
		Txn:   &pb.TxnRequest{Success: []*pb.RequestOp{{Request: put}}},
		Sizes: []*keyspb.WriteSize{{}},
	}
}
