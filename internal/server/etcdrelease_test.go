package server

import (
	"context"
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/membershippb"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/server/local"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/retry"
)

// openMigrated migrates the data of a real etcd member, enables authentication, and waits until the
// migration is complete.
func openMigrated(t *testing.T, release, flag string) *Server {
	t.Helper()
	fs := vfs.NewMem()
	from := filepath.Join("..", "migration", "etcddir", "testdata", release, "member")
	if _, err := vfs.Clone(vfs.Default, fs, from, "d/member"); err != nil {
		t.Fatal(err)
	}
	cfg := migrationConfig(fs)
	cfg.EtcdVersion, cfg.Tuning.BcryptCost = flag, 4
	if err := MigrateEtcdDir(cfg); err != nil {
		t.Fatal(err)
	}
	s, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	ctx, cancel := context.WithTimeout(auth.Internal(t.Context()), time.Minute)
	defer cancel()
	for <-s.Ready(); s.store.AwaitsHashReset(); {
		if !retry.For(ctx, 5*time.Millisecond) {
			t.Fatal("the migration does not complete")
		}
	}
	// The data may already have this user.
	_, _ = s.Accounts.UserAdd(ctx, &pb.AuthUserAddRequest{Name: auth.Root, Password: "p"})
	_, err1 := s.Accounts.UserGrantRole(ctx,
		&pb.AuthUserGrantRoleRequest{User: auth.Root, Role: auth.Root})
	_, err2 := s.Accounts.AuthEnable(ctx, &pb.AuthEnableRequest{})
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	return s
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
			s.upgrade.RaiseClusterVersion(root)
			cluster, storage, _ := s.migrator.SnapshotVersions()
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

func checkUnguarded(t *testing.T, s *Server, basic, maintenance bool) {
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
		errorOf(s.Leases.LeaseLeases(ctx, &pb.LeaseLeasesRequest{})),
		errorOf(s.Leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: 901, TTL: 600})),
		errorOf(s.Cluster.MemberList(stale, &pb.MemberListRequest{})),
		errorOf(s.Maintenance.Alarm(ctx, &pb.AlarmRequest{})),
		errorOf(s.Maintenance.Alarm(ctx, &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE})),
		errorOf(s.Keys.Compact(ctx, &pb.CompactionRequest{Revision: s.store.Revision()})))
	check(maintenance, errorOf(s.Monitor.Status(ctx, &pb.StatusRequest{})),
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
	s, _ := newTestServer(t)
	err := s.Requests.ProposeAsCaller(t.Context(), &pb.InternalRaftRequest{
		ClusterVersionSet: &membershippb.ClusterVersionSetRequest{Ver: "3.5.0"},
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, s.cfg.EtcdVersion = range []string{"", "3.5.21"} {
		m := s.newMigrator(datadir.Etcd{Version: "3.5.21"})
		if got := m.Unguarded(); got.Basic || got.Maintenance {
			t.Errorf("--etcd-version=%q: got %+v", s.cfg.EtcdVersion, got)
		}
	}
}

func TestOperatorEndsThePinnedRelease(t *testing.T) {
	s, fake := newTestServer(t)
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
		s.cfg.StrictAuth, s.cfg.RaiseClusterVersion, s.cfg.HoldUpgrade = c.strict, c.raise, c.hold
		s.reconfigure(t, fake, testMember)
		s.Local.Peers = peerWithVersion(local.APIVersion)
		s.upgrade.RaiseClusterVersion(t.Context())
		if s.Local.ClusterVersion() != c.want || s.Auth.Unguarded().Basic != c.unguarded {
			t.Errorf("%+v: got %s and %+v", c, s.Local.ClusterVersion(), s.Auth.Unguarded())
		}
	}
}
