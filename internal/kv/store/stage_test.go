package store

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/replica/group"
)

// withoutSize converts a snapshot stream to version 1.
func withoutSize(b []byte) []byte {
	at := firstChunkOffset(b) - 12
	head := slices.Concat([]byte(streamMagic1), b[len(streamMagic):at])
	return slices.Concat(head, sum(head), b[at+12:])
}

func TestStreamVersion1IsAccepted(t *testing.T) {
	s := sampleStore(t)
	defer mustClose(t, s)
	pos, b := viewBytes(t, s)
	to := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, to)
	if err := errors.Join(to.Stage(pos,
		bytes.NewReader(withoutSize(b))), to.Install(pos)); err != nil {
		t.Fatal(err)
	}
	if got, want := dump(t, to), dump(t, s); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// TestStageRejectsUnsortedRecords checks that Stage rejects a stream whose records are out of
// order, because SSTables must be written in key order.
func TestStageRejectsUnsortedRecords(t *testing.T) {
	s := sampleStore(t)
	defer mustClose(t, s)
	for name, keys := range map[string][]string{
		"twice": {"mhash", "mhash"}, "backwards": {"mhash", "mbytes"},
	} {
		var b bytes.Buffer
		w := &streamWriter{to: &b}
		w.header(s.Position(), 0)
		for _, key := range keys {
			w.record([]byte(key), []byte("12345678"))
		}
		w.end()
		to := mustCreate(t, testOptions(vfs.NewMem()))
		if err := to.Stage(s.Position(), &b); !errors.Is(err, group.ErrMalformed) ||
			!strings.Contains(err.Error(), "out of order") {
			t.Errorf("%s: %v", name, err)
		}
		mustClose(t, to)
	}
}

// tightFS reports avail bytes of free space. If writes is positive, that write to a received
// SSTable fails with ENOSPC.
type tightFS struct {
	vfs.FS
	avail  uint64
	writes int
}

func (f *tightFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: f.avail}, nil
}

func (f *tightFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.FS.Create(name, c)
	if err != nil || !strings.Contains(name, "received-") {
		return file, err
	}
	return &tightFile{file, f}, nil
}

type tightFile struct {
	vfs.File
	fs *tightFS
}

func (f *tightFile) Write(b []byte) (int, error) {
	f.fs.writes--
	if f.fs.writes == 0 {
		return 0, fmt.Errorf("write: %w", syscall.ENOSPC)
	}
	return f.File.Write(b)
}

// TestStageWithoutDiskSpace checks that a snapshot that does not fit is rejected without affecting
// the current database, and is accepted once there is space.
func TestStageWithoutDiskSpace(t *testing.T) {
	s := sampleStore(t)
	defer mustClose(t, s)
	pos, b := viewBytes(t, s)
	fs := &tightFS{FS: vfs.NewMem(), avail: disk.MinReserveBytes - 1}
	to := mustCreate(t, testOptions(fs))
	defer mustClose(t, to)
	want := dump(t, to)
	r := bytes.NewReader(b)
	if err := to.Stage(pos, r); !disk.IsInsufficient(err) ||
		!strings.Contains(err.Error(), "free up disk space") {
		t.Errorf("got %v", err)
	}
	if got := dump(t, to); got != want || hasOther(t, to) {
		t.Errorf("the state became\n%s", got)
	}
	fs.avail = 4 << 20
	fs.writes = 1
	if err := to.Stage(pos, bytes.NewReader(b)); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("disk full during the transfer: %v", err)
	}
	if got := dump(t, to); got != want || hasOther(t, to) {
		t.Errorf("the state became\n%s", got)
	}
	if err := errors.Join(to.Stage(pos, bytes.NewReader(b)), to.Install(pos)); err != nil {
		t.Errorf("with enough space: %v", err)
	}
}

// hasOther reports whether there is more than one database directory.
func hasOther(t *testing.T, s *Store) bool {
	t.Helper()
	names, err := s.opts.FS.List(s.opts.Dir)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Count(strings.Join(names, " "), dbPrefix) != 1
}

// atRead calls do before each read, and limits reads to 64 bytes.
type atRead struct {
	io.Reader
	do func()
}

func (r atRead) Read(p []byte) (int, error) {
	r.do()
	return r.Reader.Read(p[:min(len(p), 64)])
}

// TestPartialSnapshotIsRemovedAtStart simulates a crash between any two reads of a snapshot stream.
// The next start must find only the old database.
func TestPartialSnapshotIsRemovedAtStart(t *testing.T) {
	s := sampleStore(t)
	defer mustClose(t, s)
	pos, b := viewBytes(t, s)
	fs := vfs.NewCrashableMem()
	to := mustCreate(t, testOptions(fs))
	defer mustClose(t, to)
	want := dump(t, to)
	random := rand.New(rand.NewPCG(1, 2))
	starts, left := 0, 0
	err := to.Stage(pos, atRead{bytes.NewReader(b), func() {
		opts := testOptions(fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: random}))
		if names, _ := opts.FS.List(opts.Dir); strings.Count(strings.Join(names,
			" "), dbPrefix) > 1 {
			left++
		}
		again, err := Open(opts)
		if err != nil {
			t.Fatal(err)
		}
		starts++
		if got := dump(t, again); got != want || hasOther(t, again) {
			t.Errorf("start %d finds\n%s", starts, got)
		}
		mustClose(t, again)
	}})
	if err != nil || left == 0 {
		t.Errorf("%d starts, of which %d found a partial snapshot: %v", starts, left, err)
	}
}

// TestSnapshotOfSeveralTables stages a snapshot that is larger than stageTableBytes.
func TestSnapshotOfSeveralTables(t *testing.T) {
	testrun.RequireE2E(t)
	fs := vfs.NewMem()
	to := mustCreate(t, testOptions(fs))
	defer mustClose(t, to)
	s := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, s)
	value := make([]byte, 1<<20)
	random := rand.NewChaCha8([32]byte{})
	for i := range 2*stageTableBytes/len(value) + 3 {
		_, _ = random.Read(value) // incompressible
		mustApply(t, s, put(fmt.Sprint("key", i), string(value)))
	}
	pos, b := viewBytes(t, s)
	tables := 0
	err := to.Stage(pos, atReadOnce{bytes.NewReader(b), func() {
		names, _ := fs.List(fs.PathJoin(testDir, "db-000002"))
		tables = max(tables, strings.Count(strings.Join(names, " "), "received-"))
	}})
	if err := errors.Join(err, to.Install(pos)); err != nil {
		t.Fatal(err)
	}
	if tables < 2 {
		t.Errorf("%d tables", tables)
	}
	if to.Hash() != s.Hash() || to.Keys() != s.Keys() {
		t.Errorf("%d keys with hash %x, want %d with %x", to.Keys(), to.Hash(), s.Keys(), s.Hash())
	}
	got, err1 := to.HashAt(t.Context(), 0, mvcc.HashHistory)
	want, err2 := s.HashAt(t.Context(), 0, mvcc.HashHistory)
	if got != want || err1 != nil || err2 != nil {
		t.Errorf("checksum %+v, want %+v (%v, %v)", got, want, err1, err2)
	}
	names, _ := fs.List(fs.PathJoin(testDir, "db-000002"))
	if strings.Contains(strings.Join(names, " "), "received-") {
		t.Errorf("left %q", names)
	}
}

// atReadOnce calls do before each read, without limiting its size.
type atReadOnce struct {
	io.Reader
	do func()
}

func (r atReadOnce) Read(p []byte) (int, error) {
	r.do()
	return r.Reader.Read(p)
}

// TestObsoleteStagedIndexIsReleased checks that a member that catches up from the log releases the
// index data of a staged snapshot.
func TestObsoleteStagedIndexIsReleased(t *testing.T) {
	s := sampleStore(t)
	defer mustClose(t, s)
	pos, b := viewBytes(t, s)
	to := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, to)
	if err := to.Stage(pos, bytes.NewReader(b)); err != nil {
		t.Fatal(err)
	}
	for to.Position().Index < pos.Index {
		if to.staged.Load() == nil {
			t.Fatalf("released at entry %d, before %d", to.Position().Index, pos.Index)
		}
		mustApply(t, to, put("a", "1"))
	}
	if to.staged.Load() != nil {
		t.Error("the index data was not released")
	}
	if err := to.Install(pos); err != nil || to.Hash() != s.Hash() {
		t.Errorf("the staged snapshot is no longer installable: %v", err)
	}
}

func TestInterruptedSnapshotIsNotMalformed(t *testing.T) {
	s := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, s)
	pos, stream := viewBytes(t, s)
	half := func() io.Reader { return bytes.NewReader(stream[:len(stream)/2]) }
	if err := s.Stage(pos, half()); !errors.Is(err, group.ErrMalformed) {
		t.Errorf("a truncated stream: %v", err)
	}
	cause := fmt.Errorf("the sender stopped: %w", io.ErrUnexpectedEOF)
	err := s.Stage(pos, io.MultiReader(half(), iotest.ErrReader(cause)))
	if !errors.Is(err, cause) || errors.Is(err, group.ErrMalformed) {
		t.Errorf("an interrupted stream: %v", err)
	}
}
