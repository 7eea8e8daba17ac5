package migration_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
)

// snapshotOf saves the snapshot that s streams.
func snapshotOf(t *testing.T, s *membertest.Member) *migration.SnapshotFile {
	t.Helper()
	file, _ := s.SaveSnapshot(t)
	fs := membertest.DiskOf(t, map[string][]byte{"FILE": file})
	return &migration.SnapshotFile{FS: fs, Path: "FILE"}
}

func TestBumpedImportIsServed(t *testing.T) {
	s, _ := membertest.OpenFake(t)
	s.MustPut(t, "key", "old")
	s.MustPut(t, "key", "new")
	cfg := membertest.SoleConfig(vfs.NewMem())
	if _, err := importSnapshot(cfg, snapshotOf(t, s), 1000); err != nil {
		t.Fatal(err)
	}
	imported, err := openMember(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer imported.Close()
	req := &pb.RangeRequest{Key: []byte("key"), Serializable: true}
	got, err := imported.Keys.Range(t.Context(), req)
	if err != nil || got.Header.Revision != 1003 || string(got.Kvs[0].Value) != "new" {
		t.Errorf("got %v, %v", got, err)
	}
	req.Revision = 1002
	if _, err := imported.Keys.Range(t.Context(), req); !errors.Is(err, store.ErrCompacted) {
		t.Errorf("read before the bumped revision: %v", err)
	}
}

func importSnapshot(
	cfg member.Config, from *migration.SnapshotFile, bump int64,
) (*restoreplan.Store, error) {
	return membertest.Restore(context.Background(), cfg,
		&restore.Job{Source: from, Revisions: restore.Revisions{Exact: true, Bump: bump}})
}

// TestInterruptedImport cancels an import into a new and into an existing directory.
func TestInterruptedImport(t *testing.T) {
	s, _ := membertest.OpenFake(t)
	s.MustPut(t, "a", "b")
	snap := snapshotOf(t, s)
	for _, existing := range []string{"other", "data"} {
		cfg := membertest.SoleConfig(vfs.NewMem())
		if err := cfg.FS.MkdirAll(existing, 0o700); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		snap.Show = func(string, ...any) { cancel() }
		_, err := membertest.Restore(ctx, cfg, &restore.Job{Source: snap})
		if !errors.Is(err, context.Canceled) {
			t.Fatalf("%s: the import returned %v", existing, err)
		}
		if _, err := openMember(cfg); !errors.Is(err, datadir.ErrForeign) {
			t.Fatalf("%s: the member's start returned %v", existing, err)
		}
		if _, err := importSnapshot(cfg, snap, 0); err != nil {
			t.Fatal(err)
		}
		if keys := openServing(t, cfg).Store.Keys(); keys != 1 {
			t.Errorf("%s: %d keys after the second import", existing, keys)
		}
	}
}

// TestImportWithAWrongHashIsNotCommitted changes a byte that only the hash protects.
func TestImportWithAWrongHashIsNotCommitted(t *testing.T) {
	s, _ := membertest.OpenFake(t)
	s.MustPut(t, "a", "original")
	file, _ := s.SaveSnapshot(t)
	file = bytes.Replace(file, []byte("original"), []byte("modified"), 1)
	snap := &migration.SnapshotFile{
		FS: membertest.DiskOf(t, map[string][]byte{"FILE": file}), Path: "FILE",
	}
	opts := store.Options{FS: vfs.NewMem(), Dir: "state"}
	_, err := snap.Load(t.Context(), opts)
	if err == nil || !strings.HasPrefix(err.Error(), "FILE: corrupt: its SHA-256") {
		t.Errorf("got %v", err)
	}
	if exists, err := store.Exists(opts.FS, opts.Dir); exists || err != nil {
		t.Errorf("the database exists: %v, %v", exists, err)
	}
}

func TestImportedDirectoryIsServed(t *testing.T) {
	s, _ := membertest.OpenFake(t)
	for i := range 30 {
		s.MustPut(t, fmt.Sprint("key", i%9), fmt.Sprint("value", i))
	}
	if _, err := s.Keys.Compact(t.Context(), &pb.CompactionRequest{Revision: 12}); err != nil {
		t.Fatal(err)
	}
	snap := snapshotOf(t, s)
	cfg := membertest.SoleConfig(vfs.NewMem())
	done, err := importSnapshot(cfg, snap, 0)
	if err != nil {
		t.Fatal(err)
	}
	if id, _ := datadir.ReadIdentity(cfg.FS, cfg.DataDir); done.Revision != 31 ||
		snap.Compacted != 12 || id.Member.String() != "8e9e05c52164694d" {
		t.Errorf("imported %+v", done)
	}
	for range 2 { // including after a restart
		imported, err := openMember(cfg)
		if err != nil {
			t.Fatal(err)
		}
		for _, rev := range []int64{0, 12, 20} {
			req := &pb.RangeRequest{
				Key: []byte{0}, RangeEnd: []byte{0}, Revision: rev, Serializable: true,
			}
			got, err1 := imported.Keys.Range(t.Context(), req)
			want, err2 := s.Keys.Range(t.Context(), req)
			if err1 != nil || err2 != nil || fmt.Sprint(got.Kvs) != fmt.Sprint(want.Kvs) ||
				got.Header.Revision != want.Header.Revision {
				t.Errorf("at %d: %v, %v; want %v, %v", rev, got, err1, want, err2)
			}
		}
		if _, err := imported.Keys.Range(t.Context(), &pb.RangeRequest{
			Key: []byte("key1"), Revision: 11, Serializable: true,
		}); !errors.Is(err, store.ErrCompacted) {
			t.Errorf("at 11: %v", err)
		}
		if err := imported.Close(); err != nil {
			t.Error(err)
		}
	}
	if _, err := importSnapshot(cfg, snap, 0); !errors.Is(err, datadir.ErrExists) {
		t.Errorf("second import: %v", err)
	}
}

// failingFS fails creates, renames and directory syncs after a number of operations. It exempts
// Pebble's files, because Pebble would terminate the process.
type failingFS struct {
	vfs.FS
	left int
}

var errFailing = errors.New("failing disk")

func (f *failingFS) take(name string) error {
	if strings.Contains(name, "db-") {
		return nil
	}
	f.left--
	if f.left < 0 {
		return errFailing
	}
	return nil
}

func (f *failingFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := f.take(name); err != nil {
		return nil, err
	}
	return f.FS.Create(name, category)
}

func (f *failingFS) Rename(from, to string) error {
	if err := f.take(to); err != nil {
		return err
	}
	return f.FS.Rename(from, to)
}

func (f *failingFS) OpenDir(name string) (vfs.File, error) {
	if err := f.take(name); err != nil {
		return nil, err
	}
	return f.FS.OpenDir(name)
}

// TestImportIsAtomic fails each operation in turn. The directory must be either complete, or absent
// so that the next import succeeds.
func TestImportIsAtomic(t *testing.T) {
	s, _ := membertest.OpenFake(t)
	s.MustPut(t, "a", "b")
	snap := snapshotOf(t, s)
	for n := 0; ; n++ {
		fs := vfs.NewMem()
		cfg := membertest.SoleConfig(&failingFS{FS: fs, left: n})
		_, err := importSnapshot(cfg, snap, 0)
		if err == nil {
			if n < 10 {
				t.Errorf("only %d operations", n)
			}
			break
		}
		cfg.FS = fs
		if _, err := fs.Stat("data"); err == nil {
			if imported, err := openMember(cfg); err != nil {
				t.Errorf("operation %d: a directory that cannot be used: %v", n, err)
			} else if err := imported.Close(); err != nil {
				t.Error(err)
			}
		} else if _, err := importSnapshot(cfg, snap, 0); err != nil {
			t.Errorf("operation %d: the next import: %v", n, err)
		}
	}
}

// fullFS reports almost no free space.
type fullFS struct{ vfs.FS }

func (fullFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: 1000}, nil
}

func TestImportRequiresDiskSpace(t *testing.T) {
	s, _ := membertest.OpenFake(t)
	fs := vfs.NewMem()
	_, err := importSnapshot(membertest.SoleConfig(fullFS{fs}), snapshotOf(t, s), 0)
	if !errors.Is(err, migration.ErrNoDiskSpace) {
		t.Errorf("got %v", err)
	}
	if datadir.CheckNoImport(fs, "data") == nil {
		t.Error("a member could bootstrap in place of the import")
	}
}
