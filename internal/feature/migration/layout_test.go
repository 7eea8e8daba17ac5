package migration

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/testutil/faultfs"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/replica/raftlog"
)

const liveDatabase = "d/member/snap/db"

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func putFile(t *testing.T, fs vfs.FS, name string, content []byte) {
	t.Helper()
	must(t, disk.MakeDir(fs, path.Dir(name)),
		disk.Replace(fs, name, bytes.NewReader(content)))
}

// migratedByRelease returns a disk with a directory d. Release 8451e20 migrated it from
// etcddir/testdata/3.7.3, became the leader, and was stopped.
func migratedByRelease(t *testing.T) *vfs.MemFS {
	t.Helper()
	packed, err := os.ReadFile("testdata/migrated-by-8451e20.tar.gz")
	must(t, err)
	unzipped, err := gzip.NewReader(bytes.NewReader(packed))
	must(t, err)
	fs := vfs.NewCrashableMem()
	for r := tar.NewReader(unzipped); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return fs
		}
		must(t, err)
		if h.Typeflag == tar.TypeReg {
			content, err := io.ReadAll(r)
			must(t, err)
			putFile(t, fs, path.Join("d", h.Name), content)
		}
	}
}

// smallMigrated is migratedByRelease with a short log instead of the 64 MiB segment, which
// is too large to copy at every file operation.
func smallMigrated(t *testing.T) *vfs.MemFS {
	t.Helper()
	fs := migratedByRelease(t)
	id, err := datadir.ReadIdentity(fs, "d")
	must(t, err, fs.RemoveAll("d/log"))
	dir, err := datadir.Open(fs, "d")
	id.Etcd.Replayed = true // so that Forget does not require force
	must(t, err)
	must(t, dir.Write(id), dir.Close())
	log, err := raftlog.Create(raftlog.Options{
		FS: fs, Dir: "d/log", SegmentSizeBytes: 64 << 10, FirstBoot: raftlog.JoinBoot(time.Now()),
		Identity: raftlog.Identity{Cluster: id.Cluster, Member: id.Member},
	}, raftlog.Snapshot{Index: 58, Term: 2})
	must(t, err)
	hard := &raftpb.HardState{Term: new(uint64(2)), Commit: new(uint64(58))}
	must(t, log.Append(raftlog.Batch{HardState: hard, Sync: true}), log.Close())
	return fs
}

// TestReleasedDirectoryAfterDefrag checks that a different transaction counter does not prevent
// startup.
func TestReleasedDirectoryAfterDefrag(t *testing.T) {
	fs := migratedByRelease(t)
	dir, err := datadir.Open(fs, "d")
	must(t, err)
	id, err := dir.Read()
	id.Etcd.Database++
	must(t, err, dir.Write(id), dir.Close(), startOn(fs))
	checkNested(t, fs)
	if names, err := fs.List("d"); err != nil || len(names) != 1 {
		t.Errorf("want only member/: %q, %v", names, err)
	}
}

// TestForgetAfterOldReplay checks that Forget requires force if etcd's WAL may contain writes that
// release 8451e20 dropped.
func TestForgetAfterOldReplay(t *testing.T) {
	fs := migratedByRelease(t)
	must(t, startOn(fs))
	if forget(fs) == nil {
		t.Error("deleted the log without force")
	}
	_, err := Forget(fs, "d", true)
	must(t, err)
}

func startOn(fs vfs.FS) error {
	return Target{
		FS: fs, DataDir: "d", Name: "a", AsEtcd: true, Rules: Rules{MinLeaseTTL: 2, MaxLearners: 1},
		SegmentBytes: 64 << 10, Logger: slog.New(slog.DiscardHandler),
	}.Prepare()
}

func rollBack(fs vfs.FS) error {
	_, err := Rollback(fs, "d", nil)
	return err
}

func forget(fs vfs.FS) error {
	_, err := Forget(fs, "d", false)
	return err
}

// crashImages runs do and returns what a power loss before each write may leave.
func crashImages(t *testing.T, mem *vfs.MemFS, do func(vfs.FS) error) (images []vfs.FS) {
	t.Helper()
	must(t, do(errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
			images = append(images, mem.CrashClone(vfs.CrashCloneCfg{}), mem.CrashClone(
				vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1))}))
		}
		return nil
	}))))
	return append(images, mem)
}

// checkNested verifies that the data is complete, below member/, and guarded.
func checkNested(t *testing.T, fs vfs.FS) {
	t.Helper()
	state, err := store.Inspect(store.Options{FS: fs, Dir: "d/member/snap/kvorum/state"})
	must(t, err)
	must(t, state.Close())
	hasLog, err := raftlog.Exists(fs, "d/member/wal/log")
	l, listErr := liveFiles(fs, "d", "").list()
	must(t, err, listErr)
	if !hasLog || !l.guard || l.hasData() || datadir.Home(fs, "d") == "d" {
		t.Fatalf("log %v, etcd's files %+v\n%s", hasLog, l, fs)
	}
}

func TestConvertReleasedDirectoryCrash(t *testing.T) {
	for _, fs := range crashImages(t, smallMigrated(t), startOn) {
		must(t, startOn(fs))
		checkNested(t, fs)
		must(t, forget(fs)) // verifies that the retained files are intact
	}
}

func TestRollbackCrash(t *testing.T) {
	mem := smallMigrated(t)
	must(t, startOn(mem))
	before, err := datadir.ReadIdentity(mem, "d")
	must(t, err)
	for _, fs := range crashImages(t, mem, rollBack) {
		if id, err := datadir.ReadIdentity(fs, "d"); err == nil {
			if id != before && startOn(fs) == nil {
				t.Fatal("started during a rollback")
			}
			must(t, rollBack(fs))
		}
		from, err := etcddir.Open(fs, "d", "")
		must(t, err)
		digest, err := fingerprint(from)
		kept, keptErr := raftlog.Exists(fs, "d/member/wal/kvorum-before-rollback")
		must(t, err, keptErr, from.Close())
		if digest != before.Etcd.Fingerprint || !kept {
			t.Fatalf("data was lost:\n%s", fs)
		}
	}
	must(t, startOn(mem)) // a second migration
}

func TestForgetCrash(t *testing.T) {
	mem := smallMigrated(t)
	must(t, startOn(mem))
	kept := liveFiles(mem, "d", "").retained()
	putFile(t, mem, kept.snap+"/notes", nil)
	for _, fs := range crashImages(t, mem, forget) {
		err := forget(fs)
		kept.fs = fs
		snap, _ := listDir(fs, kept.snap)
		wal, _ := listDir(fs, kept.wal)
		if len(snap) != 1 || snap[0] != "notes" || len(wal) > 0 {
			t.Fatalf("left %q and %q: %v", snap, wal, err)
		}
		must(t, startOn(fs))
		checkNested(t, fs)
	}
}

// TestChangedEtcdFiles checks that a change to etcd's files prevents startup only if Kvorum has
// writes of its own, and that changed files are deleted only with force.
func TestChangedEtcdFiles(t *testing.T) {
	late, err := os.ReadFile("etcddir/testdata/3.7.3/late.db")
	must(t, err)
	fs := smallMigrated(t)
	must(t, startOn(fs), rollBack(fs), startOn(fs))
	putFile(t, fs, liveDatabase, late)
	must(t, startOn(fs))
	state, err := store.Inspect(store.Options{FS: fs, Dir: datadir.StatePath(fs, "d")})
	must(t, err)
	if must(t, state.Close()); state.Revision != 17 {
		t.Errorf("revision %d after the second attempt, want 17", state.Revision)
	}

	fs = smallMigrated(t)
	must(t, startOn(fs))
	putFile(t, fs, liveFiles(fs, "d", "").retained().database(), late)
	if forget(fs) == nil {
		t.Error("deleted a database that was not migrated")
	}
	_, err = Forget(fs, "d", true)
	must(t, err, fs.RemoveAll(liveDatabase))
	putFile(t, fs, liveDatabase, late)
	if err := startOn(fs); !errors.Is(err, ErrEtcdRan) {
		t.Errorf("with a replaced database: %v", err)
	}
	if rollBack(fs) == nil {
		t.Error("rolled back to a database without a WAL")
	}
}

// TestIncompleteEtcdFiles checks that only an empty database without a WAL counts as no data.
func TestIncompleteEtcdFiles(t *testing.T) {
	for file, starts := range map[string]bool{
		liveDatabase: true, "d/member/wal/0000000000000000-0000000000000000.wal": false,
	} {
		fs := vfs.NewMem()
		putFile(t, fs, file, nil)
		if err := startOn(fs); (err == nil) != starts {
			t.Errorf("%s: %v", file, err)
		}
	}
}

// TestReadErrorMigratesNothingTwice puts etcd's files back next to Kvorum's data.
func TestReadErrorMigratesNothingTwice(t *testing.T) {
	fs := smallMigrated(t)
	must(t, startOn(fs), fs.RemoveAll(liveDatabase))
	live := liveFiles(fs, "d", "")
	kept := live.retained()
	for from, to := range map[string]string{kept.snap: live.snap, kept.wal: live.wal} {
		names, err := fs.List(from)
		must(t, err)
		for _, name := range names {
			must(t, fs.Rename(path.Join(from, name), path.Join(to, name)))
		}
	}
	for fault := range faultfs.EachReadFault() {
		if startOn(fault.On(fs)) == nil {
			t.Fatalf("%v: the conflict was not reported", fault.Err())
		}
	}
}
