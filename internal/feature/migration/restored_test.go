package migration_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/feature/backup"
	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/replica/archive"
)

// openArchived is like openServing, for a member that also has the continuous backup.
func openArchived(
	t *testing.T, cfg member.Config,
) (s *membertest.Member, archiver *backup.Archiver) {
	t.Helper()
	s = membertest.OpenReady(t, cfg, migration.Attach, func(a *member.Assembly) error {
		archiver = backup.Attach(a)
		return nil
	})
	return s, archiver
}

func TestArchiveCarriesEtcdsRelease(t *testing.T) {
	to, err := archive.OpenDirectory(t.TempDir(), false)
	if err != nil {
		t.Fatal(err)
	}
	cfg := migrationConfig(vfs.NewMem())
	cfg.Tuning.BcryptCost = 4
	cfg.EtcdVersion = "3.5.21"
	cfg.Archive = &archive.Config{Store: to, Interval: time.Millisecond}
	source, archiver := openArchived(t, cfg)
	requireCredentials(t, source)
	if err := archiver.Wait(t.Context(), source.Local.Engine.Status().Applied); err != nil {
		t.Fatal(err)
	}
	cfg = migrationConfig(vfs.NewMem())
	_, err = membertest.RestoreArchive(t.Context(), cfg, to, archive.Point{}, true)
	if err != nil {
		t.Fatal(err)
	}
	checkAdopted(t, openServing(t, cfg), "3.5.0", true)
}

// tenantState describes the feature level, the quotas and the latest limit changes of the key a/1.
func tenantState(t *testing.T, s *membertest.Member, limit int64) string {
	t.Helper()
	quotas, err1 := s.Keys.QuotaList(t.Context(), &keyspb.QuotaListRequest{})
	history, err2 := s.Keys.KeyHistory(t.Context(),
		&keyspb.HistoryRequest{Key: []byte("a/1"), Limit: limit})
	membertest.MustSucceed(t)(nil, errors.Join(err1, err2))
	return fmt.Sprint(s.Local.FeatureLevel(), quotas.Quotas, history.Changes)
}

// TestTenantStateSurvivesUpgradesAndRestores upgrades a held member, and then compares it with the
// clusters that result from each kind of restore.
func TestTenantStateSurvivesUpgradesAndRestores(t *testing.T) {
	check := membertest.MustSucceed(t)
	ctx := auth.WithCaller(t.Context(), auth.Caller{
		Client: auth.NewClient(auth.GRPC, "10.0.0.7:5123", "shop"),
	})
	to, err := archive.OpenDirectory(t.TempDir(), false)
	check(nil, err)
	cfg := membertest.SoleConfig(vfs.NewMem())
	cfg.Archive, cfg.HoldUpgrade = &archive.Config{Store: to, Interval: time.Millisecond}, true
	s, archiver := openArchived(t, cfg)
	for _, key := range []string{"a/1", "a/2"} {
		check(s.Keys.Put(ctx, &pb.PutRequest{Key: []byte(key)}))
	}
	set := &keyspb.QuotaSetRequest{Prefix: []byte("a/"), MaxKeys: 2}
	if _, err := s.Keys.QuotaSet(ctx, set); !errors.Is(err, store.ErrFeatureLevel) {
		t.Fatalf("with --hold-upgrade: %v", err)
	}
	check(nil, errors.Join(archiver.Wait(ctx, s.Local.Engine.Status().Applied), s.Close()))

	cfg.HoldUpgrade = false
	s, archiver = openArchived(t, cfg)
	s.Upgrade.RaiseFeatureLevel(ctx)
	check(s.Keys.QuotaSet(ctx, set))
	check(s.Keys.Put(ctx, &pb.PutRequest{Key: []byte("a/1")}))
	check(nil, archiver.Wait(ctx, s.Local.Engine.Status().Applied))
	if got := tenantState(t, s, 0); strings.Count(got, "10.0.0.7:5123") != 1 ||
		!strings.Contains(got, `"shop"`) {
		t.Fatalf("want one of two changes to be attributed: %s", got)
	}

	for _, c := range []struct {
		name    string
		changes int64 // a revision bump compacts all but the latest change
		restore func(member.Config) (any, error)
	}{
		{"archive", 2, func(c member.Config) (any, error) {
			return membertest.RestoreArchive(ctx, c, to, archive.Point{}, true)
		}},
		{"archive with a bump", 1, func(c member.Config) (any, error) {
			return membertest.RestoreArchive(ctx, c, to, archive.Point{}, false)
		}},
		{"snapshot", 2, func(c member.Config) (any, error) {
			return importSnapshot(c, snapshotOf(t, s), 0)
		}},
		{"snapshot with a bump", 1, func(c member.Config) (any, error) {
			return importSnapshot(c, snapshotOf(t, s), 1000)
		}},
	} {
		cfg := membertest.SoleConfig(vfs.NewMem())
		cfg.HoldUpgrade = true // the level must come from the backup
		check(c.restore(cfg))
		restored := openServing(t, cfg)
		if got, want := tenantState(t, restored, 0), tenantState(t, s, c.changes); got != want {
			t.Errorf("%s: got %s, want %s", c.name, got, want)
		}
		_, err := restored.Keys.Put(ctx, &pb.PutRequest{Key: []byte("a/3")})
		if !errors.Is(err, store.ErrQuotaExceeded) || len(restored.Local.ActiveAlarms()) > 0 {
			t.Errorf("%s: %v, alarms %v", c.name, err, restored.Local.ActiveAlarms())
		}
	}
}
