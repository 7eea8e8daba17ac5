package migration

import (
	"errors"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// markFollowing gives an etcd directory the identity of a follower without a database.
func markFollowing(t *testing.T, fs vfs.FS) {
	t.Helper()
	mustDo(t, datadir.Nest(fs, "d"))
	changeIdentity(t, fs, func(id *datadir.Identity) {
		*id = datadir.Identity{Complete: true, Etcd: datadir.Etcd{Following: true, Replayed: true}}
	})
}

func changeIdentity(t *testing.T, fs vfs.FS, change func(*datadir.Identity)) {
	t.Helper()
	dir, err := datadir.Open(fs, "d")
	mustDo(t, err)
	id, _ := dir.Read()
	change(&id)
	mustDo(t, dir.Write(id), dir.Close())
}

// followerCrashImages runs do, and returns what a power cut before each sync or rename may leave.
func followerCrashImages(mem *vfs.MemFS, do func(vfs.FS)) (images []vfs.FS) {
	rng := rand.New(rand.NewPCG(1, 1))
	var mu sync.Mutex
	do(errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		mu.Lock()
		defer mu.Unlock()
		if op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData ||
			op.Kind == errorfs.OpRename {
			images = append(images, mem.CrashClone(vfs.CrashCloneCfg{
				UnsyncedDataPercent: 100 * (len(images) % 2), RNG: rng,
			}))
		}
		return nil
	})))
	return append(images, mem.CrashClone(vfs.CrashCloneCfg{}))
}

// TestCutoverCrash checks that a crash at any step leaves either a follower that etcd can
// replace, or a member with the same term, vote and entries on which etcd cannot start.
func TestCutoverCrash(t *testing.T) {
	mem := etcdDirectory(t, 1, twoURLs, encode(put("a", 1)), encode(put("b", 1)))
	dir, s := openStore(t, mem, nil)
	mustDo(t, s.Close(), dir.Close())
	var following, native int
	for _, fs := range followerCrashImages(mem, func(fs vfs.FS) {
		dir, s := openStore(t, fs, nil)
		target := targetOn(fs)
		wal, err := etcddir.OpenWriter(target.WriterOptions())
		mustDo(t, err)
		cutover, err := target.PrepareCutover(dir)
		mustDo(t, err)
		mustDo(t, cutover.Commit(s, wal, target.Rules), Retire(fs, dir, target.Logger),
			s.Close(), dir.Close())
	}) {
		follows, err := targetOn(fs).PrepareFollower(nil)
		mustDo(t, err)
		if guarded := !etcddir.Exists(fs, "d"); guarded == follows {
			t.Fatalf("following: %v, guarded: %v\n%s", follows, guarded, fs)
		}
		exists, err := raftlog.Exists(fs, datadir.LogPath(fs, "d"))
		if mustDo(t, err); follows && !exists {
			following++
			continue
		}
		log, err := raftlog.Open(raftlog.Options{
			FS: fs, Dir: datadir.LogPath(fs, "d"), SegmentSizeBytes: 32 << 10,
			Identity: raftlog.Identity{Cluster: testCluster, Member: 1},
		})
		mustDo(t, err)
		last, err := log.LastIndex()
		hard := log.HardState()
		if follows || last != 5 || hard.GetTerm() != 2 || hard.GetVote() != 1 {
			t.Fatalf("following: %v, last index %d, hard state %v", follows, last, hard)
		}
		entries, readErr := log.Entries(5, 6, math.MaxUint64)
		mustDo(t, err, readErr, log.Close())
		if b, err := group.DecodeBatch(entries[0].GetData()); err != nil || len(b.Commands) != 1 {
			t.Fatalf("the last entry has %v, %v", b, err)
		}
		changeIdentity(t, fs, func(id *datadir.Identity) { id.Etcd.Settled = true })
		_, err = Forget(fs, "d", false) // verifies etcd's retained files
		mustDo(t, err)
		native++
	}
	if following == 0 || native == 0 {
		t.Errorf("%d crashes left a follower, and %d a native member", following, native)
	}
}

func TestFirstStartCrash(t *testing.T) {
	for mem, join := range map[*vfs.MemFS]*Join{
		etcdDirectory(t, 1, twoURLs): nil, vfs.NewCrashableMem(): {Cluster: testCluster, ID: 1},
	} {
		prepare := func(fs vfs.FS) {
			dir, s := openStore(t, fs, join)
			id, err := dir.Read()
			if mustDo(t, err, s.Close(), dir.Close()); id.Cluster != testCluster || !id.Complete {
				t.Fatalf("got %+v", id)
			}
		}
		for _, fs := range followerCrashImages(mem, prepare) {
			prepare(fs)
		}
	}
}

// TestDatabaseIsRebuiltAfterEtcd checks that the derived database is kept across restarts, unless
// etcd has run in between.
func TestDatabaseIsRebuiltAfterEtcd(t *testing.T) {
	m := newTestMember(t, 1)
	m.fs = etcdDirectory(t, 1, twoURLs, encode(put("a", 1)))
	m.start()
	eventually(t, "the WAL to be applied", func() bool { return m.cfg.Store.Revision() == 2 })
	m.stop()
	revision := func() int64 {
		dir, s := openStore(t, m.fs, nil)
		defer func() { mustDo(t, s.Close(), dir.Close()) }()
		return s.Revision()
	}
	if got := revision(); got != 2 {
		t.Errorf("got revision %d after a restart", got)
	}
	changeIdentity(t, m.fs, func(id *datadir.Identity) { id.Etcd.Database++ })
	if got := revision(); got != 1 {
		t.Errorf("got revision %d after etcd has run, want that of its database", got)
	}
}

// TestStartAfterARollback checks that a member checks the cluster again and discards the recorded
// version of etcd, but only if etcd has run.
func TestStartAfterARollback(t *testing.T) {
	target := targetOn(etcdDirectory(t, 1, twoURLs))
	start := func(check, wantErr error, wantVersion string) {
		t.Helper()
		target.Preflight = func(*etcddir.Directory) error { return check }
		_, err := target.PrepareFollower(nil)
		id, readErr := datadir.ReadIdentity(target.FS, "d")
		if mustDo(t, readErr); !errors.Is(err, wantErr) || id.Etcd.Version != wantVersion {
			t.Fatalf("got %v and version %q, want %v and %q", err, id.Etcd.Version, wantErr,
				wantVersion)
		}
	}
	blocked := errors.New("blocked")
	start(nil, nil, "")
	changeIdentity(t, target.FS, func(id *datadir.Identity) { id.Etcd.Version = "3.6.5" })
	start(blocked, nil, "3.6.5")
	changeIdentity(t, target.FS, func(id *datadir.Identity) { id.Etcd.Database++ })
	start(blocked, blocked, "3.6.5")
	start(blocked, blocked, "3.6.5")
	start(nil, nil, "")
}

// failEachOpen calls do repeatedly. In call n, only the nth open of the named file fails.
func failEachOpen(fs vfs.FS, name string, do func(vfs.FS)) {
	for n := int32(1); ; n++ {
		var opens atomic.Int32
		do(errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpOpen && fs.PathBase(op.Path) == name && opens.Add(1) == n {
				return errorfs.ErrInjected
			}
			return nil
		})))
		if opens.Load() < n {
			return
		}
	}
}

func TestReadErrorDoesNotHideARollback(t *testing.T) {
	mem := etcdDirectory(t, 1, twoURLs)
	_, err := targetOn(mem).PrepareFollower(nil)
	mustDo(t, err)
	changeIdentity(t, mem, func(id *datadir.Identity) { id.Etcd.Database++ })
	failEachOpen(mem, "db", func(fs vfs.FS) {
		target := targetOn(fs)
		target.Preflight = func(*etcddir.Directory) error { return errors.New("blocked") }
		if _, err := target.PrepareFollower(nil); err == nil {
			t.Fatal("the preflight checks were skipped")
		}
	})
}

func TestReadErrorDoesNotHideAFollower(t *testing.T) {
	mem := etcdDirectory(t, 1, twoURLs)
	_, err := targetOn(mem).PrepareFollower(nil)
	mustDo(t, err)
	failEachOpen(mem, "IDENTITY", func(fs vfs.FS) {
		if following, err := targetOn(fs).PrepareFollower(nil); err == nil && !following {
			t.Fatal("the directory does not follow etcd")
		}
	})
}

// TestDatabaseAheadOfTheWAL starts a member after etcd has applied an entry that it had not synced.
func TestDatabaseAheadOfTheWAL(t *testing.T) {
	m := newTestMember(t, 1)
	m.fs = etcdDirectory(t, 1, twoURLs, encode(put("a", 1)))
	m.start()
	eventually(t, "the WAL to be applied", func() bool { return m.cfg.Store.Revision() == 2 })
	mustDo(t, m.checkpoint())
	m.stop()
	ahead := m.fs
	m.fs = etcdDirectory(t, 1, twoURLs)
	mustDo(t, vfs.CopyAcrossFS(ahead, "d/member/snap/db", m.fs, "d/member/snap/db"))
	m.start()
	if s := m.LogStatus(); s.Last != 4 || m.cfg.Store.Revision() != 2 {
		t.Errorf("got %+v at revision %d", s, m.cfg.Store.Revision())
	}
}

// TestOfflineCutover checks the conversion for --force-new-cluster.
func TestOfflineCutover(t *testing.T) {
	fs := etcdDirectory(t, 1, twoURLs, encode(put("a", 1)))
	dir, s := openStore(t, fs, nil)
	mustDo(t, s.Close(), dir.Close(), targetOn(fs).Prepare())
	following, err := targetOn(fs).PrepareFollower(nil)
	exists, logErr := raftlog.Exists(fs, datadir.LogPath(fs, "d"))
	if mustDo(t, err, logErr); following || !exists {
		t.Errorf("following: %v, Raft log: %v", following, exists)
	}
}

// TestOfflineCutoverKeepsEtcdsVersion checks that the recorded version survives an accepted or a
// rejected --force-new-cluster, unless etcd has run since.
func TestOfflineCutoverKeepsEtcdsVersion(t *testing.T) {
	rejected := errors.New("rejected")
	for name, c := range map[string]struct {
		check       error
		etcdCommits uint64
		want        string
	}{
		"accepted":                {nil, 0, "3.6.5"},
		"rejected":                {rejected, 0, "3.6.5"},
		"rejected, then etcd ran": {rejected, 1, ""},
	} {
		fs := etcdDirectory(t, 1, twoURLs)
		_, err := targetOn(fs).PrepareFollower(nil)
		mustDo(t, err)
		changeIdentity(t, fs, func(id *datadir.Identity) { id.Etcd.Version = "3.6.5" })
		force := targetOn(fs)
		force.CheckMembers = func(group.MemberID, []store.Member) error { return c.check }
		if err := force.Prepare(); !errors.Is(err, c.check) {
			t.Fatalf("%s: got %v, want %v", name, err, c.check)
		}
		changeIdentity(t, fs, func(id *datadir.Identity) { id.Etcd.Database += c.etcdCommits })
		_, err = targetOn(fs).PrepareFollower(nil)
		id, readErr := datadir.ReadIdentity(fs, "d")
		if mustDo(t, err, readErr); id.Etcd.Version != c.want {
			t.Errorf("%s: got version %q, want %q", name, id.Etcd.Version, c.want)
		}
	}
}

func TestSingleMemberIsMigratedInPlace(t *testing.T) {
	following, err := targetOn(etcdDirectory(t, 1, twoURLs[:1])).PrepareFollower(nil)
	if mustDo(t, err); following {
		t.Error("a single member follows")
	}
}

func TestHeldProposalsAreBounded(t *testing.T) {
	w := newWorld(t, 1, 1, 0)
	n := w.nodes[0]
	w.hold = true
	w.replace(n, Kvorum)
	n.core.cutover.sealing = true
	for range 20 {
		n.core.receive(&raftpb.Message{
			Type: raftpb.MsgProp.Enum(), Entries: []*raftpb.Entry{{Data: make([]byte, 1<<20)}},
		})
	}
	if held := len(n.core.caretaker.held); held != maxHeldBytes>>20-1 {
		t.Errorf("holding %d proposals of 1 MiB", held)
	}
}
