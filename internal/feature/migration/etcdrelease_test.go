package migration_test

import (
	"context"
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/membershippb"

	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// openMigrated migrates the data of a real etcd member, enables authentication, and waits until the
// migration is complete.
func openMigrated(t *testing.T, release, flag string) *membertest.Member {
	t.Helper()
	fs := vfs.NewMem()
	from := filepath.Join("etcddir", "testdata", release, "member")
	if _, err := vfs.Clone(vfs.Default, fs, from, "d/member"); err != nil {
		t.Fatal(err)
	}
	cfg := migrationConfig(fs)
	cfg.EtcdVersion, cfg.Tuning.BcryptCost = flag, 4
	if err := migration.MigrateDataDir(cfg); err != nil {
		t.Fatal(err)
	}
	s, err := openMember(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	ctx, cancel := context.WithTimeout(auth.Internal(t.Context()), time.Minute)
	defer cancel()
	for <-s.Ready(); s.Store.AwaitsHashReset(); {
		if !wait.For(ctx, 5*time.Millisecond) {
			t.Fatal("the migration does not complete")
		}
	}
	requireCredentials(t, s)
	return s
}

func requireCredentials(t *testing.T, s *membertest.Member) {
	t.Helper()
	ctx := auth.Internal(t.Context())
	// The data may already have this user.
	_, _ = s.Accounts.UserAdd(ctx, &pb.AuthUserAddRequest{Name: auth.Root, Password: "p"})
	_, err1 := s.Accounts.UserGrantRole(ctx,
		&pb.AuthUserGrantRoleRequest{User: auth.Root, Role: auth.Root})
	_, err2 := s.Accounts.AuthEnable(ctx, &pb.AuthEnableRequest{})
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
}

func TestMigrationKeepsEtcdsRelease(t *testing.T) {
	for _, c := range []struct {
		release, flag, cluster, storage string
		basic, maintenance              bool
	}{
		{"3.5.21", "3.5.21", "3.5.0", "", true, true},
		{"3.5.21", "3.5.30", "3.5.0", "", false, false},
		{"3.6.5", "3.6.5", "3.6.0", "3.6.0", true, false},
		{"3.6.5", "", "3.6.0", "3.6.0", false, false},
	} {
		t.Run(c.release+" as "+c.flag, func(t *testing.T) {
			t.Parallel()
			s := openMigrated(t, c.release, c.flag)
			root := auth.Internal(t.Context())
			s.Upgrade.RaiseClusterVersion(root)
			cluster, storage, _ := s.Monitor.Migration.(*migration.Migrator).SnapshotVersions()
			if s.Local.ClusterVersion() != c.cluster || cluster != c.cluster ||
				storage != c.storage {
				t.Errorf("got the cluster version %s, and snapshots for %s with storage version %q",
					s.Local.ClusterVersion(), cluster, storage)
			}
			_, err1 := s.Leases.LeaseGrant(root, &pb.LeaseGrantRequest{ID: 900, TTL: 600})
			_, err2 := s.Keys.Put(root, &pb.PutRequest{Key: []byte("leader"), Lease: 900})
			if err := errors.Join(err1, err2); err != nil {
				t.Fatal(err)
			}
			checkUnguarded(t, s, c.basic, c.maintenance)
		})
	}
}

func checkUnguarded(t *testing.T, s *membertest.Member, basic, maintenance bool) {
	t.Helper()
	ctx := t.Context()
	stale := auth.WithCaller(ctx, auth.Caller{Token: "aaaaaaaaaaaaaaaa.1", HasToken: true})
	ttl := func(keys bool) error {
		return errorOf(s.Leases.LeaseTimeToLive(ctx,
			&pb.LeaseTimeToLiveRequest{ID: 900, Keys: keys}))
	}
	check := func(served bool, results ...error) {
		t.Helper()
		for i, err := range results {
			denied := errors.Is(err, auth.ErrUserEmpty) || errors.Is(err, auth.ErrInvalidToken)
			if served && err != nil || !served && !denied {
				t.Errorf("request %d: got %v, want it served: %t", i, err, served)
			}
		}
	}
	check(basic, errorOf(s.Leases.LeaseKeepAlive(stale, &pb.LeaseKeepAliveRequest{ID: 900})),
		ttl(false),
		errorOf(s.Cluster.MemberList(stale, &pb.MemberListRequest{})),
		errorOf(s.Maintenance.Alarm(ctx, &pb.AlarmRequest{})))
	check(maintenance, errorOf(s.Monitor.Status(ctx, &pb.StatusRequest{})))
	check(false, errorOf(s.Leases.LeaseLeases(ctx, &pb.LeaseLeasesRequest{})),
		errorOf(s.Leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: 901, TTL: 600})),
		errorOf(s.Maintenance.Alarm(ctx, &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE})),
		errorOf(s.Keys.Compact(ctx, &pb.CompactionRequest{Revision: s.Store.Revision()})),
		errorOf(s.Cluster.MoveLeader(ctx, &pb.MoveLeaderRequest{TargetID: uint64(s.Local.ID())})))
	check(false, ttl(true), errorOf(s.Leases.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: 900})),
		errorOf(s.Leases.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: 901})),
		errorOf(s.Leases.LeaseGrant(stale, &pb.LeaseGrantRequest{TTL: 600})),
		errorOf(s.Keys.Put(ctx, &pb.PutRequest{Key: []byte("k")})),
		errorOf(s.Keys.Range(ctx, &pb.RangeRequest{Key: []byte("leader")})))
}

// TestMigrationWithoutAPinStaysStrict covers a cluster that release 93d1fead has migrated, and
// whose version has not risen.
func TestMigrationWithoutAPinStaysStrict(t *testing.T) {
	s, _ := membertest.OpenFake(t)
	err := s.Requests.ProposeAsCaller(t.Context(), &pb.InternalRaftRequest{
		ClusterVersionSet: &membershippb.ClusterVersionSetRequest{Ver: "3.5.0"},
	})
	if err != nil {
		t.Fatal(err)
	}
	s.Identity.Etcd = datadir.Etcd{Version: "3.5.21"}
	for _, flag := range []string{"", "3.5.21"} {
		s.Assembly.Config.EtcdVersion = flag
		membertest.MustSucceed(t)(nil, migration.Attach(s.Assembly))
		if got := s.Auth.Unguarded(); got.Basic || got.Maintenance {
			t.Errorf("--etcd-version=%q: got %+v", flag, got)
		}
	}
}

func TestOperatorEndsThePinnedRelease(t *testing.T) {
	s, _ := membertest.OpenFake(t)
	err := s.Requests.ProposeAsCaller(t.Context(), &pb.InternalRaftRequest{
		ClusterVersionSet: &membershippb.ClusterVersionSetRequest{Ver: "3.5.21"},
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		strict, raise, hold, unguarded bool
		want                           string
	}{
		{unguarded: true, want: "3.5.0"},
		{strict: true, want: "3.5.0"},
		{raise: true, hold: true, want: "3.5.0"},
		{raise: true, want: "3.7.0"},
		{want: "3.7.0"},
	} {
		cfg := &s.Assembly.Config
		cfg.StrictAuth, cfg.RaiseClusterVersion = c.strict, c.raise
		cfg.HoldUpgrade, s.Upgrade.HoldUpgrade = c.hold, c.hold
		membertest.MustSucceed(t)(nil, migration.Attach(s.Assembly))
		s.Local.Peers = membertest.PeerWithVersion(local.APIVersion)
		s.Upgrade.RaiseClusterVersion(t.Context())
		if s.Local.ClusterVersion() != c.want || s.Auth.Unguarded().Basic != c.unguarded {
			t.Errorf("%+v: got %s and %+v", c, s.Local.ClusterVersion(), s.Auth.Unguarded())
		}
	}
}

// checkAdopted checks the cluster version of a new or restored cluster with authentication, and
// that it serves at most reads and renewals without credentials.
func checkAdopted(t *testing.T, s *membertest.Member, version string, lenient bool) {
	t.Helper()
	ctx := t.Context()
	if s.Upgrade.RaiseClusterVersion(ctx); s.Local.ClusterVersion() != version {
		t.Errorf("got the cluster version %s, want %s", s.Local.ClusterVersion(), version)
	}
	for i, err := range []error{
		errorOf(s.Cluster.MemberList(ctx, &pb.MemberListRequest{})),
		errorOf(s.Leases.LeaseKeepAlive(ctx, &pb.LeaseKeepAliveRequest{ID: 900})),
	} {
		if lenient && err != nil || !lenient && !errors.Is(err, auth.ErrUserEmpty) {
			t.Errorf("request %d: got %v, want it served: %t", i, err, lenient)
		}
	}
	for i, err := range []error{
		errorOf(s.Leases.LeaseLeases(ctx, &pb.LeaseLeasesRequest{})),
		errorOf(s.Leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 600})),
		errorOf(s.Leases.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: 900})),
		errorOf(s.Maintenance.Alarm(ctx, &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE})),
		errorOf(s.Keys.Compact(ctx, &pb.CompactionRequest{Revision: s.Store.Revision()})),
		errorOf(s.Cluster.MoveLeader(ctx, &pb.MoveLeaderRequest{TargetID: uint64(s.Local.ID())})),
	} {
		if !errors.Is(err, auth.ErrUserEmpty) {
			t.Errorf("disruptive request %d: got %v, want it rejected", i, err)
		}
	}
}

func TestNewClusterChoosesEtcdsRelease(t *testing.T) {
	for _, c := range []struct {
		flag, version string
		lenient       bool
	}{
		{"3.5.21", "3.5.0", true}, {"v3.6.0", "3.6.0", true}, {"3.5.28", "3.5.0", false},
		{"3.7.1", "3.7.0", false}, {"3.5", "3.7.0", false}, {"", "3.7.0", false},
	} {
		t.Run(c.flag, func(t *testing.T) {
			t.Parallel()
			cfg := migrationConfig(vfs.NewMem())
			cfg.EtcdVersion, cfg.Tuning.BcryptCost = c.flag, 4
			s := openServing(t, cfg)
			requireCredentials(t, s)
			checkAdopted(t, s, c.version, c.lenient)
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}
			cfg.EtcdVersion = "" // the choice is replicated
			checkAdopted(t, openServing(t, cfg), c.version, c.lenient)
		})
	}
}

func TestExistingClusterIgnoresEtcdVersion(t *testing.T) {
	cfg := migrationConfig(vfs.NewMem())
	cfg.Tuning.BcryptCost = 4
	s := openServing(t, cfg)
	requireCredentials(t, s)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	cfg.EtcdVersion = "3.5.21"
	checkAdopted(t, openServing(t, cfg), "3.7.0", false)
}

func TestSnapshotCarriesEtcdsRelease(t *testing.T) {
	for name, strict := range map[string]bool{"lenient": false, "strict": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			source := openMigrated(t, "3.5.21", "3.5.21")
			membertest.MustSucceed(t)(nil, source.Close())
			source.Config.StrictAuth = strict
			cfg := restoreSnapshotOf(t, openServing(t, source.Config))
			if strict {
				cfg.EtcdVersion = "3.5.21" // left over from the migration
			}
			checkAdopted(t, openServing(t, cfg), "3.5.0", !strict)
		})
	}
}

// restoreSnapshotOf returns the configuration of a restored member.
func restoreSnapshotOf(t *testing.T, source *membertest.Member) member.Config {
	var file []byte
	save := func(r *pb.SnapshotResponse) error {
		file = append(file, r.Blob...)
		return nil
	}
	if err := source.Snapshots.Snapshot(auth.Internal(t.Context()), save); err != nil {
		t.Fatal(err)
	}
	cfg := migrationConfig(vfs.NewMem())
	membertest.WriteFile(t, cfg.FS, "backup", string(file))
	job := &restore.Job{Source: &migration.SnapshotFile{FS: cfg.FS, Path: "backup"}}
	if _, err := membertest.Restore(t.Context(), cfg, job); err != nil {
		t.Fatal(err)
	}
	return cfg
}

func TestLeftoverEtcdVersionOpensNoRestoredCluster(t *testing.T) {
	cfg := migrationConfig(vfs.NewMem())
	cfg.Tuning.BcryptCost = 4
	source := openServing(t, cfg)
	requireCredentials(t, source)
	cfg = restoreSnapshotOf(t, source)
	cfg.EtcdVersion = "3.5.21"
	checkAdopted(t, openServing(t, cfg), "3.7.0", false)
}
