package store

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/keyrun"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/replica/group"
)

// storeWithDiskIndex returns a flushed store most of whose keys are indexed only on disk.
func storeWithDiskIndex(t *testing.T, opts Options) *Store {
	opts.IndexBytes, opts.IndexBuildBytes = 32<<10, 64<<10
	s := mustCreate(t, opts)
	for i := range 300 {
		mustApply(t, s, put(fmt.Sprint("key", i), fmt.Sprint("value", i)))
	}
	mustFlush(t, s)
	if !s.current.state.UsesDiskIndex() {
		t.Fatal("the store has no disk index")
	}
	return s
}

// TestSnapshotsOmitTheDiskIndex covers both directions, because older releases send their own.
func TestSnapshotsOmitTheDiskIndex(t *testing.T) {
	s := storeWithDiskIndex(t, testOptions(vfs.NewMem()))
	defer mustClose(t, s)
	pos, stream := viewBytes(t, s)
	var older bytes.Buffer
	w := &streamWriter{to: &older}
	w.header(pos, 0)
	w.record([]byte("h"), []byte("the header of an older index"))
	r := &streamReader{from: bufio.NewReader(bytes.NewReader(stream))}
	_, _, err := r.header()
	for chunk := []byte{}; err == nil && chunk != nil; {
		if chunk, err = r.next(); err == nil {
			err = r.each(chunk, func(key, value []byte) error {
				w.record(key, value)
				if mvcc.IsDiskIndex(key) {
					return fmt.Errorf("the snapshot has record %q", key)
				}
				return nil
			})
		}
	}
	w.end()
	to := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, to)
	if err := errors.Join(err, to.Stage(pos, &older), to.Install(pos)); err != nil {
		t.Fatal(err)
	}
	if n := countDerived(t, to); n != 0 || dump(t, to) != dump(t, s) {
		t.Errorf("the receiver has %d derived records, or different data", n)
	}
}

// canceledTransfer is a snapshot that has arrived completely, but is no longer wanted.
type canceledTransfer struct{ *bytes.Reader }

func (canceledTransfer) Context() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

func TestCanceledTransferEndsTheIndexBuild(t *testing.T) {
	opts := testOptions(vfs.NewMem())
	s := mustCreate(t, opts)
	defer mustClose(t, s)
	for i := range 17_000 { // enough for one report of progress
		mustApply(t, s, put(fmt.Sprint("key", i), "value"))
	}
	pos, stream := viewBytes(t, s)
	opts = testOptions(vfs.NewMem())
	opts.IndexBytes, opts.IndexBuildBytes = 256<<10, 512<<10
	to := mustCreate(t, opts)
	defer mustClose(t, to)
	err := to.Stage(pos, canceledTransfer{bytes.NewReader(stream)})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("the build ignored the end of its transfer: %v", err)
	}
	if err := to.Stage(pos, bytes.NewReader(stream)); err != nil {
		t.Errorf("the next transfer failed: %v", err)
	}
}

// TestStageBuildsTheDiskIndex leaves little to Install, which blocks the Raft log.
func TestStageBuildsTheDiskIndex(t *testing.T) {
	s := storeWithDiskIndex(t, testOptions(vfs.NewMem()))
	defer mustClose(t, s)
	pos, stream := viewBytes(t, s)
	opts := testOptions(vfs.NewMem())
	opts.IndexBytes, opts.IndexBuildBytes = s.opts.IndexBytes, s.opts.IndexBuildBytes
	to := mustCreate(t, opts)
	defer mustClose(t, to)
	if err := to.Stage(pos, bytes.NewReader(stream)); err != nil {
		t.Fatal(err)
	}
	db, err := to.opts.openPebble(to.staged.Load().name, openExisting, to.opts.newDiskMonitor())
	if err != nil {
		t.Fatal(err)
	}
	from, end := mvcc.DiskIndexRecords()
	tables, err := db.Tables(pebbledb.Bounds{Lower: from, Upper: end})
	if err := errors.Join(err, db.Close()); err != nil || len(tables) == 0 {
		t.Errorf("the staged database has no disk index: %v", err)
	}
	if err := to.Install(pos); err != nil || dump(t, to) != dump(t, s) {
		t.Errorf("the receiver has different data: %v", err)
	}
}

// TestCorruptDiskIndexIsRebuilt damages a store that has no peer.
func TestCorruptDiskIndexIsRebuilt(t *testing.T) {
	for _, during := range []string{"a scrub", "a read", "a write", "the start"} {
		fs := simdisk.New(simdisk.Options{})
		opts := tolerantOptions(fs)
		opts.OnCorruptOpen = func(error, group.Configuration) error { return nil }
		s := storeWithDiskIndex(t, opts)
		want, g := dump(t, s), s.current
		if during == "a scrub" || during == "the start" {
			overwriteDiskIndex(t, fs, s)
		} else if err := g.db.DeleteRange(mvcc.DiskIndexRecords()); err != nil { // even if cached
			t.Fatal(err)
		}
		switch during {
		case "a scrub":
			_ = s.Scrub(nil)
		case "a read":
			if _, err := s.Previous([]byte("key1"), 0); !errors.Is(err, ErrDamaged) {
				t.Errorf("a read returned %v", err)
			}
		case "a write":
			_ = s.Apply([]group.Entry{{Commands: commands(t, put("half", "applied"),
				&pb.PutRequest{Key: []byte("key1")})}}, s.Position())
		default:
			mustClose(t, s)
			s = mustOpen(t, s.opts)
		}
		if s.Damage().Err == nil {
			t.Fatalf("%s does not find the corruption", during)
		}
		err := s.Recheck(func(pos group.Position, r io.Reader) error {
			return errors.Join(s.Stage(pos, r),
				s.Repair(pos, func(group.StateMachine) error { return nil }))
		})
		if err := errors.Join(err, s.Damage().Err, s.Failure()); err != nil || dump(t, s) != want {
			t.Fatalf("after %s: %v, or different data", during, err)
		}
		mustClose(t, s)
	}
}

// overwrite flips a bit in every block of a table's first half.
// TestRestartRebuildsACorruptDiskIndex covers the only voter, which stops if its database fails.
func TestRestartRebuildsACorruptDiskIndex(t *testing.T) {
	for _, during := range []string{"a write", "the start"} {
		fs := simdisk.New(simdisk.Options{})
		opts := tolerantOptions(fs)
		opts.OnCorruptOpen = func(cause error, _ group.Configuration) error { return cause }
		s := storeWithDiskIndex(t, opts)
		want := dump(t, s)
		write := func() error {
			entry := group.Entry{Commands: commands(t, &pb.PutRequest{Key: []byte("key1")})}
			return s.Apply([]group.Entry{entry}, s.Position())
		}
		if during == "the start" {
			overwriteDiskIndex(t, fs, s)
		} else {
			// The header stays, so only a search of the run notices that its pages are missing.
			run := keyrun.Bounds(mustListRuns(t, s)[0])
			firstPage := append(slices.Clone(run.Lower), 0, 0, 0, 0, 0)
			if err := errors.Join(s.current.db.Delete(firstPage), s.Flush()); err != nil {
				t.Fatal(err)
			}
			if err := write(); !errors.Is(err, ErrIndexDiscarded) {
				t.Fatalf("the write returned %v", err)
			}
		}
		mustClose(t, s)
		s = mustOpen(t, s.opts)
		if err := s.Damage().Err; err != nil || dump(t, s) != want {
			t.Fatalf("after %s: %v, or different data", during, err)
		}
		if err := write(); err != nil {
			t.Errorf("after %s, a write fails: %v", during, err)
		}
		if err := s.opts.checkIndexKept(s.current.name); err != nil {
			t.Errorf("after %s, the next start would discard the index again: %v", during, err)
		}
		mustClose(t, s)
	}
}

func mustListRuns(t *testing.T, s *Store) []uint64 {
	ids, err := keyrun.List(s.current.db.Reader)
	if err != nil || len(ids) == 0 {
		t.Fatalf("the runs are %v: %v", ids, err)
	}
	return ids
}

func overwriteDiskIndex(t *testing.T, fs *simdisk.FS, s *Store) {
	tables, _ := tablesOf(s.opts, s.current.db, s.current.name)
	for _, table := range tables {
		if mvcc.IsDiskIndex(table.keys.First) {
			overwrite(t, fs, table.path)
		}
	}
}

func overwrite(t *testing.T, fs *simdisk.FS, path string) {
	for at := 0; at < len(readFile(t, fs, path))/2; at += 500 {
		if err := fs.FlipBit(path, 8*int64(at)); err != nil {
			t.Fatal(err)
		}
	}
}

// TestLeasedKeysCountAsMemory matters to an embedded member, which adds up its components.
func TestLeasedKeysCountAsMemory(t *testing.T) {
	s := storeWithDiskIndex(t, testOptions(vfs.NewMem()))
	defer mustClose(t, s)
	mustApply(t, s, grant(1, 60))
	const keys, keyBytes = 100, 4000
	for i := range keys {
		mustApply(t, s, &pb.PutRequest{Key: fmt.Appendf(nil, "%*d", keyBytes, i), Lease: 1})
	}
	attached := s.IndexBytes()
	mustApply(t, s, revoke(1))
	if left := s.current.leases.AttachedBytes(); attached < keys*keyBytes || left != 0 {
		t.Errorf("%d bytes with the lease, and %d after its revocation", attached, left)
	}
}

func TestFailedReadOfTheDiskIndexIsNotIgnored(t *testing.T) {
	s := storeWithDiskIndex(t, tolerantOptions(vfs.NewMem()))
	defer mustClose(t, s)
	for i := range 600 { // moves history to the disk index
		mustApply(t, s, put(fmt.Sprint("key", i%300), "overwritten"))
	}
	if err := s.current.db.DeleteRange(mvcc.DiskIndexRecords()); err != nil {
		t.Fatal(err)
	}
	deletion := &pb.DeleteRangeRequest{Key: []byte("key1"), RangeEnd: []byte("key2")}
	if !s.isLong(s.current, []group.Entry{{Commands: commands(t, deletion)}}) {
		t.Error("a deletion of an unknown number of keys counts as short")
	}
	if _, err := s.RevisionKeeping(0); !errors.Is(err, ErrDamaged) || s.Damage().Err == nil {
		t.Errorf("RevisionKeeping returned %v, and recorded %v", err, s.Damage().Err)
	}
}
