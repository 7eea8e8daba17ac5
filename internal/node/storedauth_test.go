package node

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/auth"
)

func TestHasAuthIgnoresRejectedRequests(t *testing.T) {
	t.Parallel()
	s := startSecureCluster(t, 1, func(*secureCluster, *Config) {})
	ctx, accounts := auth.Internal(t.Context()), s.nodes[0].member.Accounts
	expect := func(when string, want bool) {
		t.Helper()
		got, err := HasAuth(vfs.Default, s.nodes[0].cfg.Server.DataDir)
		if got != want || err != nil {
			t.Errorf("%s: got %t, %v", when, got, err)
		}
	}
	if _, err := accounts.AuthEnable(ctx, new(pb.AuthEnableRequest)); err == nil {
		t.Fatal("authentication was enabled without the user root")
	}
	expect("after a rejected request", false)
	s.enableAuth()
	expect("after enabling it", true)
	must(accounts.AuthDisable(ctx, new(pb.AuthDisableRequest)))
	expect("after disabling it", false)
}
