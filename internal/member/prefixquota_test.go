package member

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica/archive"
)

// mustSucceed returns a function that fails the test if a call returned an error.
func mustSucceed(t *testing.T) func(any, error) {
	return func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
}

func openReady(t *testing.T, cfg Config) *Server {
	t.Helper()
	s, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	<-s.Ready()
	return s
}

// tenantState describes the feature level, the quotas and the latest limit changes of the key a/1.
func tenantState(t *testing.T, s *Server, limit int64) string {
	t.Helper()
	quotas, err1 := s.Keys.QuotaList(t.Context(), &keyspb.QuotaListRequest{})
	history, err2 := s.Keys.KeyHistory(t.Context(),
		&keyspb.HistoryRequest{Key: []byte("a/1"), Limit: limit})
	mustSucceed(t)(nil, errors.Join(err1, err2))
	return fmt.Sprint(s.Local.FeatureLevel(), quotas.Quotas, history.Changes)
}

// TestTenantStateSurvivesUpgradesAndRestores upgrades a held member, and then compares it with the
// clusters that result from each kind of restore.
func TestTenantStateSurvivesUpgradesAndRestores(t *testing.T) {
	check := mustSucceed(t)
	ctx := auth.WithCaller(t.Context(), auth.Caller{
		Client: auth.NewClient(auth.GRPC, "10.0.0.7:5123", "shop"),
	})
	to, err := archive.OpenDirectory(t.TempDir(), false)
	check(nil, err)
	cfg := importConfig(vfs.NewMem())
	cfg.Archive, cfg.HoldUpgrade = &archive.Config{Store: to, Interval: time.Millisecond}, true
	s := openReady(t, cfg)
	for _, key := range []string{"a/1", "a/2"} {
		check(s.Keys.Put(ctx, &pb.PutRequest{Key: []byte(key)}))
	}
	set := &keyspb.QuotaSetRequest{Prefix: []byte("a/"), MaxKeys: 2}
	if _, err := s.Keys.QuotaSet(ctx, set); !errors.Is(err, store.ErrFeatureLevel) {
		t.Fatalf("with --hold-upgrade: %v", err)
	}
	check(nil, errors.Join(s.Archiver.Wait(ctx, s.Local.Engine.Status().Applied), s.Close()))

	cfg.HoldUpgrade = false
	s = openReady(t, cfg)
	s.upgrade.RaiseFeatureLevel(ctx)
	check(s.Keys.QuotaSet(ctx, set))
	check(s.Keys.Put(ctx, &pb.PutRequest{Key: []byte("a/1")}))
	check(nil, s.Archiver.Wait(ctx, s.Local.Engine.Status().Applied))
	if got := tenantState(t, s, 0); strings.Count(got, "10.0.0.7:5123") != 1 ||
		!strings.Contains(got, `"shop"`) {
		t.Fatalf("want one of two changes to be attributed: %s", got)
	}

	for _, c := range []struct {
		name    string
		changes int64 // a revision bump compacts all but the latest change
		restore func(Config) (any, error)
	}{
		{"archive", 2, func(c Config) (any, error) {
			return restoreArchive(ctx, c, to, archive.Point{}, true)
		}},
		{"archive with a bump", 1, func(c Config) (any, error) {
			return restoreArchive(ctx, c, to, archive.Point{}, false)
		}},
		{"snapshot", 2, func(c Config) (any, error) {
			return importSnapshot(c, snapshotOf(t, s), 0)
		}},
		{"snapshot with a bump", 1, func(c Config) (any, error) {
			return importSnapshot(c, snapshotOf(t, s), 1000)
		}},
	} {
		cfg := importConfig(vfs.NewMem())
		cfg.HoldUpgrade = true // the level must come from the backup
		check(c.restore(cfg))
		restored := openReady(t, cfg)
		if got, want := tenantState(t, restored, 0), tenantState(t, s, c.changes); got != want {
			t.Errorf("%s: got %s, want %s", c.name, got, want)
		}
		_, err := restored.Keys.Put(ctx, &pb.PutRequest{Key: []byte("a/3")})
		if !errors.Is(err, store.ErrQuotaExceeded) || len(restored.Local.ActiveAlarms()) > 0 {
			t.Errorf("%s: %v, alarms %v", c.name, err, restored.Local.ActiveAlarms())
		}
	}
}

func TestUsersSeeOnlyReadableQuotas(t *testing.T) {
	check, ctx := mustSucceed(t), t.Context()
	cfg := importConfig(vfs.NewMem())
	cfg.Tuning.BcryptCost = 4
	s := openReady(t, cfg)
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
