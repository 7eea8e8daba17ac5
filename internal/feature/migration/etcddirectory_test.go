package migration_test

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// openMember opens a member as package node does, with the migration as its only feature.
func openMember(cfg member.Config) (s *membertest.Member, err error) {
	cfg.FollowsEtcd, err = migration.PrepareDataDir(cfg, migration.Memory{})
	if err != nil {
		return nil, err
	}
	return membertest.Open(cfg, migration.Attach)
}

// openServing opens a member whose directory is not etcd's, and waits until it is ready.
func openServing(t *testing.T, cfg member.Config) *membertest.Member {
	t.Helper()
	return membertest.OpenReady(t, cfg, migration.Attach)
}

// etcdDir returns the data directory of a real etcd member named a. Its WAL ends at entry 58
// (revision 17) and its database at entry 10 (revision 5). late is its final database.
func etcdDir(t *testing.T) (content map[string][]byte, late []byte) {
	t.Helper()
	from := filepath.Join("etcddir", "testdata", "3.7.3")
	content = make(map[string][]byte)
	for path, b := range membertest.ReadFiles(t, vfs.Default, from, make(map[string][]byte)) {
		name, err := filepath.Rel(from, path)
		if err != nil {
			t.Fatal(err)
		}
		if name == "late.db" {
			late = b
			continue
		}
		content["d/"+filepath.ToSlash(name)] = b
	}
	return content, late
}

func migrationConfig(fs vfs.FS) member.Config {
	return member.Config{
		Name: "a", DataDir: "d", FS: fs, Rules: membership.Rules{MaxLearners: 1},
		InitialCluster: map[string][]string{"a": {"http://127.0.0.1:22001"}},
		Limits:         membertest.SmallLog,
	}
}

func TestRejectedForceNewClusterIsNoCutover(t *testing.T) {
	content, late := etcdDir(t)
	content["d/member/snap/db"] = late // which lists a second member
	cfg := migrationConfig(membertest.DiskOf(t, content)).WithDefaults()
	force := cfg
	force.ForceNewCluster = true
	force.HasQuorum = func(context.Context, []string) bool { return true }
	for range 2 { // on etcd's directory, and then on a follower's
		if _, err := openMember(force); !errors.Is(err, member.ErrHasQuorum) {
			t.Fatalf("got %v, want %v", err, member.ErrHasQuorum)
		}
		following, err := migration.PrepareDataDir(cfg, migration.Memory{})
		if !following || err != nil {
			t.Fatalf("the next start does not follow etcd: %v", err)
		}
	}
}

// TestStartOnEtcdDataDir starts a member on etcd's data directory.
func TestStartOnEtcdDataDir(t *testing.T) {
	content, late := etcdDir(t)
	fs := membertest.DiskOf(t, content)
	cfg := migrationConfig(fs)
	// The cluster has a learner, for which the member would first wait in etcd's protocol.
	if err := migration.MigrateDataDir(cfg); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		s, err := openMember(cfg)
		if err != nil {
			t.Fatal(err)
		}
		// This probably runs before the migration is complete, when there are no hash checkpoints.
		if _, err := s.Maintenance.Hash(auth.Internal(t.Context()), &pb.HashRequest{}); err != nil {
			t.Error(err)
		}
		<-s.Ready()
		if got := s.Store.Revision(); got != 17 {
			t.Errorf("revision %d, want 17", got)
		}
		// monitorVersions completes the migration within a few seconds.
		for deadline := time.Now().Add(20 * time.Second); ; {
			id, err := s.Dir.Read()
			if err == nil && id.Etcd.Settled && !s.Store.AwaitsHashReset() {
				break
			}
			if time.Now().After(deadline) {
				t.Fatalf("not settled: %+v, %v", id, err)
			}
			_, changed := s.Local.Engine.LeaderChanged()
			select {
			case <-changed:
			case <-time.After(10 * time.Millisecond):
			}
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	}
	kept := membertest.ReadFiles(t, fs, "d/member", make(map[string][]byte))
	for path, b := range content {
		moved := fs.PathJoin(fs.PathDir(path), "etcd-before-migration", fs.PathBase(path))
		if _, live := kept[path]; live || string(kept[moved]) != string(b) {
			t.Errorf("%s was not moved intact", path)
		}
	}
	membertest.WriteFile(t, fs, "d/member/snap/db/backup.db", string(late))
	if _, err := openMember(cfg); !errors.Is(err, migration.ErrEtcdRan) ||
		strings.Contains(err.Error(), "\n") {
		t.Errorf("after a backup was copied to member/snap/db: %v", err)
	}
	if err := fs.RemoveAll("d/member"); err != nil {
		t.Fatal(err)
	}
	if names, err := fs.List("d"); err != nil || len(names) > 0 {
		t.Errorf("left outside of member/: %q, %v", names, err)
	}
}

// TestMigrationCrash simulates a power loss before file operations of a migration. The next attempt
// must complete.
func TestMigrationCrash(t *testing.T) {
	t.Parallel()
	content, _ := etcdDir(t)
	mem := vfs.NewCrashableMem()
	for path, b := range content {
		if err := mem.MkdirAll(mem.PathDir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		membertest.WriteFile(t, mem, path, string(b))
		f, err := mem.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
		if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
			t.Fatal(err)
		}
	}
	syncAll(t, mem, "", "d", "d/member", "d/member/snap", "d/member/wal")
	c := &membertest.Crashes{Mem: mem}
	if err := migration.MigrateDataDir(migrationConfig(errorfs.Wrap(mem, c))); err != nil {
		t.Fatal(err)
	}
	c.Stop()
	for i, fs := range append(c.Images, mem) {
		if i%3 != 0 && i != len(c.Images) {
			continue
		}
		cfg := migrationConfig(fs)
		if err := migration.MigrateDataDir(cfg); err != nil {
			t.Fatalf("crash %d of %d: %v", i, len(c.Images), err)
		}
		id, err := datadir.ReadIdentity(fs, "d")
		if err != nil || !id.Complete || !id.Joined || id.Etcd.Database == 0 {
			t.Fatalf("crash %d: %+v, %v", i, id, err)
		}
		state, err := store.Inspect(store.Options{FS: fs, Dir: datadir.StatePath(fs, "d")})
		if err != nil {
			t.Fatalf("crash %d: %v", i, err)
		}
		log, err := raftlog.Open(raftlog.Options{
			FS: fs, Dir: datadir.LogPath(fs, "d"),
			SegmentSizeBytes: membertest.SmallLog.SegmentBytes,
			Identity:         raftlog.Identity{Cluster: id.Cluster, Member: id.Member},
		})
		if err != nil {
			t.Fatalf("crash %d: %v", i, err)
		}
		if last, _ := log.LastIndex(); last != 58 || state.Revision != 5 ||
			state.Position.Index != 10 {
			t.Errorf("crash %d: log up to %d, state %+v", i, last, state.Position)
		}
		if err := errors.Join(log.Close(), state.Close()); err != nil {
			t.Error(err)
		}
	}
}

func syncAll(t *testing.T, fs vfs.FS, dirs ...string) {
	t.Helper()
	for _, dir := range dirs {
		d, err := fs.OpenDir(dir)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(d.Sync(), d.Close()); err != nil {
			t.Fatal(err)
		}
	}
}

// TestMigrationIsRejected covers the cases in which migrating would lose data.
func TestMigrationIsRejected(t *testing.T) {
	content, _ := etcdDir(t)
	t.Run("etcd's files disappeared during the migration", func(t *testing.T) {
		cfg := migrationConfig(vfs.NewMem())
		dir, err := datadir.Open(cfg.FS, cfg.DataDir)
		if err != nil {
			t.Fatal(err)
		}
		begun := datadir.Identity{Cluster: 1, Member: 2, Etcd: datadir.Etcd{Database: 3}}
		if err := errors.Join(dir.Write(begun), dir.Close()); err != nil {
			t.Fatal(err)
		}
		if err := migration.MigrateDataDir(cfg); !errors.Is(err, datadir.ErrForeign) ||
			!strings.Contains(err.Error(), "restore etcd's files") {
			t.Errorf("got %v", err)
		}
	})
	t.Run("another log in --wal-dir", func(t *testing.T) {
		moved := make(map[string][]byte)
		for path, b := range content {
			moved[strings.Replace(path, "d/member/wal/", "fast/", 1)] = b
		}
		cfg := migrationConfig(membertest.DiskOf(t, moved))
		err := migration.MigrateDataDir(cfg)
		if err == nil || !strings.Contains(err.Error(), "--wal-dir") {
			t.Errorf("without --wal-dir: %v", err)
		}
		cfg.LogDir = "fast"
		if err := migration.MigrateDataDir(cfg); err != nil {
			t.Fatal(err)
		}
		if err := cfg.FS.RemoveAll(datadir.Home(cfg.FS, "d")); err != nil {
			t.Fatal(err)
		}
		if err := migration.MigrateDataDir(cfg); !errors.Is(err, datadir.ErrForeign) {
			t.Errorf("with the log of a member: %v", err)
		}
		if there, err := raftlog.Exists(cfg.FS, "fast/log"); err != nil || !there {
			t.Errorf("the log exists: %v, %v", there, err)
		}
	})
	t.Run("no disk space", func(t *testing.T) {
		err := migration.MigrateDataDir(migrationConfig(fullFS{membertest.DiskOf(t, content)}))
		if !errors.Is(err, migration.ErrNoDiskSpace) ||
			strings.Contains(err.Error(), "--data-dir") {
			t.Errorf("want ErrNoRoom without a suggestion to change --data-dir: %v", err)
		}
	})
}

// TestForcedEtcdDirectoryAnnouncesItsURL forces a new cluster from etcd's files of another machine.
// New members could not reach it at the old URL.
func TestForcedEtcdDirectoryAnnouncesItsURL(t *testing.T) {
	content, _ := etcdDir(t)
	cfg, urls := migrationConfig(membertest.DiskOf(t, content)), []string{"http://127.0.0.1:22003"}
	cfg.ForceNewCluster, cfg.InitialClusterSet, cfg.InitialCluster["a"] = true, true, urls
	s, err := openMember(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	membertest.WaitFor(t, "the new peer URL", func() bool {
		own, _ := s.Local.MemberTable().Lookup(s.Local.ID())
		return slices.Equal(own.PeerURLs, urls)
	})
}
