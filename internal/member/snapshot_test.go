package member

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

type savedSnapshot struct {
	*etcdsnap.Reader
	file *migration.SnapshotFile
}

// snapshotOf returns a reader for the snapshot that s streams.
func snapshotOf(t *testing.T, s *Server) savedSnapshot {
	t.Helper()
	var file []byte
	err := s.Snapshots.Snapshot(t.Context(), func(r *pb.SnapshotResponse) error {
		file = append(file, r.Blob...)
		if r.Version != local.StorageVersion {
			return fmt.Errorf("chunk has version %q, want %q", r.Version, local.StorageVersion)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	r, err := etcdsnap.NewReader("FILE", bytes.NewReader(file), int64(len(file)), false)
	if err == nil {
		err = r.CheckHash(nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	fs := vfs.NewMem()
	writeFile(t, fs, "FILE", string(file))
	return savedSnapshot{r, &migration.SnapshotFile{FS: fs, Path: "FILE"}}
}

// TestSnapshotsAreOfOneRevision takes snapshots during writes. Each must have exactly the revisions
// up to its own.
func TestSnapshotsAreOfOneRevision(t *testing.T) {
	s, m := newTestServer(t)
	var writing sync.WaitGroup
	stop := make(chan struct{})
	started := make(chan struct{})
	writing.Go(func() {
		for i := 0; ; i++ {
			s.mustPut(t, fmt.Sprint("key", i%50), "value")
			if i == 100 {
				close(started)
			}
			select {
			case <-stop:
				return
			default:
			}
		}
	})
	<-started
	for range 5 {
		before := m.store.Revision()
		r := snapshotOf(t, s)
		head, err := r.Head()
		if err != nil {
			t.Fatal(err)
		}
		next := int64(2)
		err = r.Revisions(func(rev etcdsnap.Revision) error {
			if rev.Main != next {
				return fmt.Errorf("revision %d, want %d", rev.Main, next)
			}
			next++
			return nil
		})
		// Each entry creates one revision, starting with revision 1 at entry 1.
		if err != nil || next-1 < before || head.ConsistentIndex != uint64(next-1) {
			t.Errorf("revisions up to %d at entry %d, %d were there before: %v", next-1,
				head.ConsistentIndex, before, err)
		}
	}
	close(stop)
	writing.Wait()
}

func TestSnapshotEndsWithItsContext(t *testing.T) {
	s, _ := newTestServer(t)
	s.mustPut(t, "a", "b")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.Snapshots.Snapshot(ctx,
		func(*pb.SnapshotResponse) error { return nil }); !errors.Is(err,
		context.Canceled) {
		t.Errorf("got %v", err)
	}
}

func importConfig(fs vfs.FS) Config {
	return Config{
		FS: fs, DataDir: "data", Store: store.Options{Deterministic: true},
		Limits: replica.Limits{SegmentBytes: 64 << 10},
	}
}

func TestImportedDirectoryIsServed(t *testing.T) {
	s, _ := newTestServer(t)
	for i := range 30 {
		s.mustPut(t, fmt.Sprint("key", i%9), fmt.Sprint("value", i))
	}
	if _, err := s.Keys.Compact(t.Context(), &pb.CompactionRequest{Revision: 12}); err != nil {
		t.Fatal(err)
	}
	snap := snapshotOf(t, s)
	cfg := importConfig(vfs.NewMem())
	done, err := importSnapshot(cfg, snap, 0)
	if err != nil {
		t.Fatal(err)
	}
	if id, _ := datadir.ReadIdentity(cfg.FS, cfg.DataDir); done.Revision != 31 ||
		snap.file.Compacted != 12 || id.Member.String() != "8e9e05c52164694d" {
		t.Errorf("imported %+v", done)
	}
	for range 2 { // including after a restart
		member, err := Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		for _, rev := range []int64{0, 12, 20} {
			req := &pb.RangeRequest{
				Key: []byte{0}, RangeEnd: []byte{0}, Revision: rev, Serializable: true,
			}
			got, err1 := member.Keys.Range(t.Context(), req)
			want, err2 := s.Keys.Range(t.Context(), req)
			if err1 != nil || err2 != nil || fmt.Sprint(got.Kvs) != fmt.Sprint(want.Kvs) ||
				got.Header.Revision != want.Header.Revision {
				t.Errorf("at %d: %v, %v; want %v, %v", rev, got, err1, want, err2)
			}
		}
		if _, err := member.Keys.Range(t.Context(), &pb.RangeRequest{
			Key: []byte("key1"), Revision: 11, Serializable: true,
		}); !errors.Is(err, store.ErrCompacted) {
			t.Errorf("at 11: %v", err)
		}
		if err := member.Close(); err != nil {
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
	if f.left--; f.left < 0 {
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
	s, _ := newTestServer(t)
	s.mustPut(t, "a", "b")
	snap := snapshotOf(t, s)
	for n := 0; ; n++ {
		fs := vfs.NewMem()
		cfg := importConfig(&failingFS{FS: fs, left: n})
		_, err := importSnapshot(cfg, snap, 0)
		if err == nil {
			if n < 10 {
				t.Errorf("only %d operations", n)
			}
			break
		}
		cfg.FS = fs
		if _, err := fs.Stat("data"); err == nil {
			if member, err := Open(cfg); err != nil {
				t.Errorf("operation %d: a directory that cannot be used: %v", n, err)
			} else if err := member.Close(); err != nil {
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
	s, _ := newTestServer(t)
	fs := vfs.NewMem()
	_, err := importSnapshot(importConfig(fullFS{fs}), snapshotOf(t, s), 0)
	if !errors.Is(err, migration.ErrNoDiskSpace) {
		t.Errorf("got %v", err)
	}
	if datadir.CheckNoImport(fs, "data") == nil {
		t.Error("a member could bootstrap in place of the import")
	}
}

func TestANewMemberServesNoEmptySnapshot(t *testing.T) {
	s, _ := newTestServer(t)
	opts := store.Options{FS: vfs.NewMem(), Dir: "state"}
	err := store.Create(opts, group.Position{}, s.Local.Members()) // as when a member joins
	if err == nil {
		s.store.Store, err = store.Open(opts)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer s.store.Close()
	err = s.Snapshots.Snapshot(t.Context(), func(*pb.SnapshotResponse) error {
		return errors.New("data was sent")
	})
	if !errors.Is(err, local.ErrJoining) {
		t.Errorf("got %v, want %v", err, local.ErrJoining)
	}
}
