package member_test

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
)

func TestUsersSeeOnlyReadableQuotas(t *testing.T) {
	check, ctx := membertest.MustSucceed(t), t.Context()
	cfg := membertest.SoleConfig(vfs.NewMem())
	cfg.Tuning.BcryptCost = 4
	s := membertest.OpenReady(t, cfg)
	for _, name := range []string{"root", "ada"} {
		check(s.Accounts.UserAdd(ctx, &pb.AuthUserAddRequest{Name: name, Password: name}))
		check(s.Accounts.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: name}))
		check(s.Accounts.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: name, Role: name}))
	}
	check(s.Accounts.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{
		Name: "ada", Perm: &authpb.Permission{
			PermType: authpb.Permission_READWRITE, Key: []byte("a/"), RangeEnd: []byte("a0"),
		},
	}))
	for _, prefix := range []string{"", "a", "a/", "a/b/", "b/"} {
		check(s.Keys.QuotaSet(ctx, &keyspb.QuotaSetRequest{Prefix: []byte(prefix), MaxKeys: 9}))
	}
	check(s.Accounts.AuthEnable(ctx, &pb.AuthEnableRequest{}))
	for user, want := range map[string]string{"ada": "a/,a/b/,", "root": ",a,a/,a/b/,b/,"} {
		ctx := auth.WithCaller(ctx, auth.Caller{User: user, Password: user, HasPassword: true})
		list, err := s.Keys.QuotaList(ctx, &keyspb.QuotaListRequest{})
		check(nil, err)
		got := ""
		for _, q := range list.Quotas {
			got += string(q.Prefix) + ","
		}
		check(s.Keys.Put(ctx, &pb.PutRequest{Key: []byte("a/1")}))
		history, err := s.Keys.KeyHistory(ctx, &keyspb.HistoryRequest{Key: []byte("a/1")})
		check(nil, err)
		if by := history.Changes[0].Attribution.GetUser(); got != want || by != user {
			t.Errorf("%s sees the quotas %q, want %q; the put is attributed to %q", user, got,
				want, by)
		}
	}
}
