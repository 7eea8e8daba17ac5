package member_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/testutil/kubetest"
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

func TestFullQuotaLetsKubernetesDeleteCompressedObjects(t *testing.T) {
	check, ctx := membertest.MustSucceed(t), t.Context()
	s := membertest.OpenReady(t, membertest.SoleConfig(vfs.NewMem()))
	// The padding after the frame makes the command large enough for compression in the Raft log.
	padding := strings.Repeat(" ", 8<<10)
	update := func(metadata string) error {
		value := kubetest.Compress(`{"metadata":{`+metadata+`}}`+padding) + padding
		_, err := s.Keys.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{{
			Request: &pb.RequestOp_RequestPut{
				RequestPut: &pb.PutRequest{Key: []byte("r/a"), Value: []byte(value)},
			},
		}}})
		return err
	}
	check(nil, update(""))
	check(s.Keys.QuotaSet(ctx, &keyspb.QuotaSetRequest{Prefix: []byte("r/"), MaxBytes: 1}))
	if err := update(`"labels":{"app":"shop"}`); !errors.Is(err, store.ErrQuotaExceeded) {
		t.Errorf("an update without a deletion timestamp: %v", err)
	}
	check(nil, update(`"deletionTimestamp":"2026-01-01T00:00:00Z"`))
}
