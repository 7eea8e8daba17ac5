package store

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/replica/group"
)

func tolerantOptions(fs vfs.FS) Options {
	opts := testOptions(fs)
	opts.MemTableBytes, opts.ValueCacheBytes, opts.SummaryBytes = 8<<20, 1, 1
	opts.OnDamage = func() {}
	return opts
}

// markedValue returns an incompressible value that starts with a text and fills a block.
func markedValue(text string) string {
	b := []byte(text)
	for len(b) < blockBytes*3/4 {
		b = append(b, sum(b[max(0, len(b)-8):])...)
	}
	return string(b)
}

// fileWith returns the table that contains a text, and the offset of that text. The store may be
// open, because a deterministic one runs no compaction that would delete a table.
func fileWith(t *testing.T, fs vfs.FS, text string) (path string, offset int64) {
	t.Helper()
	for _, path := range allFiles(t, fs, testDir) {
		if !strings.HasSuffix(path, ".sst") {
			continue
		}
		if at := bytes.Index(readFile(t, fs, path), []byte(text)); at >= 0 {
			return path, int64(at)
		}
	}
	t.Fatalf("no table contains %q", text)
	return "", 0
}

func flipIn(t *testing.T, fs *simdisk.FS, text string) {
	t.Helper()
	path, at := fileWith(t, fs, text)
	if err := fs.FlipBit(path, 8*at); err != nil {
		t.Fatal(err)
	}
}

// withVersions returns a store in which b has been overwritten. Each value has its own block.
func withVersions(t *testing.T, opts Options, level uint64) *Store {
	s := mustCreate(t, opts)
	mustApply(t, s, upgradeTo(s, level))
	for _, text := range []string{
		"a-current", "b-outdated", "b-current", "c-current", "d-current",
	} {
		mustApply(t, s, put(text[:1], markedValue(text)))
	}
	mustFlush(t, s)
	return s
}

func TestCorruptionCostsOnlyWhatItTouches(t *testing.T) {
	fs := simdisk.New(simdisk.Options{})
	s := withVersions(t, tolerantOptions(fs), level.Summaries)
	defer mustClose(t, s)
	pos, intact := viewBytes(t, s)
	transfer(t, s, s) // empties the caches
	flipIn(t, fs, "b-current")

	if err := s.Scrub(nil); !errors.Is(err, ErrDamaged) || s.Damage() != (Damage{Err: err}) {
		t.Fatalf("the scrub returned %v, and recorded %+v", err, s.Damage())
	}
	if _, err := s.Previous([]byte("b"), 0); !errors.Is(err, ErrDamaged) ||
		!s.Damage().Encountered {
		t.Fatalf("the read returned %v, and recorded %+v", err, s.Damage())
	}
	if got, _ := get(t, s, "d", 0); got != markedValue("d-current") {
		t.Error("another key has changed")
	}
	entry := group.Entry{Commands: commands(t, put("half", "applied"),
		&pb.PutRequest{Key: []byte("b"), IgnoreValue: true})}
	if err := s.Apply([]group.Entry{entry}, pos); err == nil || s.Failure() == nil {
		t.Fatalf("Apply returned %v, and the store has not failed", err)
	}
	if _, err := s.Previous([]byte("half"), 0); !errors.Is(err, ErrDamaged) ||
		s.RangeInMemory(&pb.RangeRequest{Key: []byte("half")}) != nil {
		t.Errorf("a part of a failed entry is visible: %v", err)
	}

	err := errors.Join(s.Stage(pos, bytes.NewReader(intact)),
		s.Repair(pos, func(group.StateMachine) error { return nil }), s.Failure(), s.Scrub(nil))
	if kept, _ := s.KeptDatabases(); err != nil || len(kept) != 1 {
		t.Errorf("the repair returned %v, and kept %v", err, kept)
	}
}

// TestScrubFindsEveryFlippedByte covers the files without which the store would not open.
func TestScrubFindsEveryFlippedByte(t *testing.T) {
	fs := simdisk.New(simdisk.Options{})
	s := mustCreate(t, tolerantOptions(fs))
	defer mustClose(t, s)
	mustApply(t, s, put("key", "value"))
	mustFlush(t, s)
	_, paths, _ := s.liveTables()
	manifests := slices.DeleteFunc(allFiles(t, fs, testDir), func(path string) bool {
		return !strings.Contains(path, "/MANIFEST")
	})
	for _, path := range []string{paths[0], slices.Max(manifests), s.opts.join(currentFile)} {
		for at := 0; at < len(readFile(t, fs, path)); at += 3 {
			_ = fs.FlipBit(path, int64(8*at))
			if err := s.Scrub(nil); !errors.Is(err, ErrDamaged) {
				t.Errorf("offset %d of %s: %v", at, path, err)
			}
			_ = fs.FlipBit(path, int64(8*at))
		}
	}
	if err := errors.Join(s.Scrub(nil), s.Damage().Err); err != nil {
		t.Errorf("the intact files: %v", err)
	}
	if err := s.Scrub(func(int) error { return io.EOF }); err == nil || s.Damage().Err != nil {
		t.Errorf("an interrupted scrub returned %v, and recorded %v", err, s.Damage().Err)
	}
	if err := errors.Join(fs.Remove(paths[0]), s.CheckFiles()); !errors.Is(err, ErrDamaged) {
		t.Errorf("a deleted table: %v", err)
	}
}

// TestCorruptManifestDeletesNoTable covers a record that Pebble would take for the end of the file.
func TestCorruptManifestDeletesNoTable(t *testing.T) {
	fs := simdisk.New(simdisk.Options{})
	opts := tolerantOptions(fs)
	s := withVersions(t, opts, 1)
	mustApply(t, s, put("e", "later"))
	mustFlush(t, s)
	mustClose(t, s)
	m, _ := opts.verifyManifest(&disk.UncachedReader{FS: fs}, dbName(1), func() {})
	first, _ := decodeChunk(readFile(t, fs, m.path))
	_ = fs.FlipBit(m.path, int64(8*first))
	if _, err := Open(opts); !errors.Is(err, ErrDamaged) {
		t.Fatalf("Open returned %v", err)
	}
	if _, keys := salvage(t, fs); keys != "a-cur b-cur c-cur d-cur later" {
		t.Errorf("salvaged %s", keys)
	}
}

func TestLastManifestRecordIsTornOnlyIfTheLogCoversIt(t *testing.T) {
	fs := simdisk.New(simdisk.Options{})
	opts := tolerantOptions(fs)
	s := withVersions(t, opts, 1)
	mustApply(t, s, put("e", "later"))
	truncated := s.Position().Index
	mustFlush(t, s)
	mustClose(t, s)
	m, _ := opts.verifyManifest(&disk.UncachedReader{FS: fs}, dbName(1), func() {})
	_ = fs.FlipBit(m.path, 8*m.sizeBytes-1)
	opts.LogTruncated = func() group.Index { return truncated }
	if _, err := Open(opts); !errors.Is(err, ErrDamaged) {
		t.Fatalf("Open returned %v", err)
	}
	if _, keys := salvage(t, fs); keys != "a-cur b-cur c-cur d-cur later" {
		t.Errorf("salvaged %s", keys)
	}
	truncated--
	mustClose(t, mustOpen(t, opts))
}

func FuzzManifest(f *testing.F) {
	f.Add([]byte("\x05\x2b\x28\x43\x00\x00\x01 torn"))
	f.Fuzz(func(t *testing.T, content []byte) {
		m := manifest{sizeBytes: int64(len(content))}
		if _, err := m.scan(bytes.NewReader(content)); err != nil || m.validBytes > m.sizeBytes {
			t.Errorf("%+v, %v", m, err)
		}
	})
}

func TestSnapshotOfDeletedFiles(t *testing.T) {
	fs := vfs.NewMem()
	s := withVersions(t, tolerantOptions(fs), 1)
	defer mustClose(t, s)
	s.openNewTables()
	if err := fs.RemoveAll(testDir); err != nil {
		t.Fatal(err)
	}
	if _, stream := viewBytes(t, s); !bytes.Contains(stream, []byte("d-current")) {
		t.Error("the snapshot lacks a value")
	}
}

// salvage returns the losses, and the beginnings of the salvaged values.
func salvage(t *testing.T, fs vfs.FS) (*SalvageResult, string) {
	t.Helper()
	opts := Options{FS: fs, Dir: "salvaged", Deterministic: true}
	found, err := Salvage(t.Context(), testDir, opts, nil)
	if err != nil {
		t.Fatal(err)
	}
	s := mustOpen(t, opts)
	defer mustClose(t, s)
	if err := found.Finish(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	var values []string
	for _, key := range "abcde" {
		if value, exists := get(t, s, string(key), 0); exists {
			values = append(values, value[:5])
		}
	}
	return found, strings.Join(values, " ")
}

func TestSalvageListsItsLosses(t *testing.T) {
	for _, c := range []struct {
		level                  uint64
		corrupt                string
		values, lost, doubtful string
	}{
		{level.Summaries, "b-outdated", "a-cur b-cur c-cur d-cur", "", ""},
		{level.Summaries, "b-current", "a-cur c-cur d-cur", "b", ""},
		{level.Summaries, "a-current d-current", "b-cur c-cur", "a d", ""},
		// Without summaries, nothing shows which key a missing revision belongs to.
		{1, "b-current", "a-cur b-out c-cur d-cur", "", "a b c"},
		{level.Summaries, "peerURLs", "a-cur b-cur c-cur d-cur", "", "a b c d"},
	} {
		fs := simdisk.New(simdisk.Options{})
		s := withVersions(t, tolerantOptions(fs), c.level)
		for text := range strings.FieldsSeq(c.corrupt) {
			flipIn(t, fs, text)
		}
		if err := errors.Join(s.CopyMetadata(), s.Close()); err != nil {
			t.Fatal(err)
		}
		found, values := salvage(t, fs)
		if values != c.values || strings.Join(found.Lost, " ") != c.lost || len(found.Files) != 1 ||
			strings.Join(found.Doubtful, " ") != c.doubtful || found.OldPosition {
			t.Errorf("%+v: salvaged %s with %+v", c, values, found)
		}
	}
}

func TestSalvageOfAMissingTable(t *testing.T) {
	fs := vfs.NewMem()
	s := withVersions(t, tolerantOptions(fs), level.Summaries)
	mustApply(t, s, put("e", "later"))
	mustFlush(t, s)
	path, _ := fileWith(t, fs, "b-current")
	if err := errors.Join(s.CopyMetadata(), s.Close(), fs.Remove(path)); err != nil {
		t.Fatal(err)
	}
	if found, values := salvage(t, fs); values != "later" || !slices.Contains(found.Files, path) ||
		(len(found.Lost) == 0 && found.Uncertain == 0) {
		t.Errorf("salvaged %s with %+v", values, found)
	}
}

func TestSalvageKeepsUsersThatWereNotFlushed(t *testing.T) {
	fs := vfs.NewMem()
	s := withVersions(t, tolerantOptions(fs), level.Summaries)
	defer mustClose(t, s)
	mustApply(t, s, &pb.InternalRaftRequest{AuthRoleAdd: &pb.AuthRoleAddRequest{Name: "late"}})
	opts := Options{FS: fs, Dir: "salvaged", Deterministic: true}
	copyErr := s.CopyMetadata()
	found, err := Salvage(t.Context(), testDir, opts, nil)
	if err = errors.Join(copyErr, err); err != nil {
		t.Fatal(err)
	}
	salvaged := mustOpen(t, opts)
	defer mustClose(t, salvaged)
	if err := found.Finish(t.Context(), salvaged); err != nil ||
		len(salvaged.Auth().Table().Roles) != 1 {
		t.Errorf("got %+v, %v", salvaged.Auth().Table(), err)
	}
}

func TestRecheckEndsAReadError(t *testing.T) {
	for _, during := range []string{"a read", "a write", "the start"} {
		fs := simdisk.New(simdisk.Options{})
		opts := tolerantOptions(fs)
		opts.OnCorruptOpen = func(error, group.Configuration) error { return nil }
		s := withVersions(t, opts, level.Summaries)
		transfer(t, s, s) // empties the caches
		fs.SetHook(func(op simdisk.Op) error {
			if op.Kind == simdisk.OpRead && strings.HasSuffix(op.Path, ".sst") {
				return simdisk.ErrInput
			}
			return nil
		})
		switch during {
		case "a read":
			_, _ = s.Previous([]byte("b"), 0)
		case "a write":
			_ = s.Apply([]group.Entry{{Commands: commands(t, put("half", "applied"),
				&pb.PutRequest{Key: []byte("b"), IgnoreValue: true})}}, s.Position())
		default:
			mustClose(t, s)
			s = mustOpen(t, opts)
		}
		repair := func(pos group.Position, r io.Reader) error {
			return errors.Join(s.Stage(pos, r),
				s.Repair(pos, func(group.StateMachine) error { return nil }))
		}
		if s.Recheck(repair) == nil || s.Damage().Err == nil {
			t.Fatalf("%s: an error that lasts is forgotten", during)
		}
		fs.SetHook(nil)
		if err := errors.Join(s.Recheck(repair), s.Damage().Err, s.Failure()); err != nil {
			t.Fatalf("%s: %v", during, err)
		}
		kept, _ := s.KeptDatabases()
		if got, _ := get(t, s, "b", 0); got != markedValue("b-current") || s.Keys() != 4 ||
			kept != nil {
			t.Errorf("%s: b is %.9q, one of %d keys; kept %v", during, got, s.Keys(), kept)
		}
		mustClose(t, s)
	}
}

func TestQuietStoreIsFlushed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := mustCreate(t, tolerantOptions(vfs.NewMem()))
		defer mustClose(t, s)
		s.running.Go(s.upkeep.run)
		mustApply(t, s, put("key", "value"))
		time.Sleep(2 * quietTime)
		if s.DurableIndex() != s.Position().Index {
			t.Error("the write is only in the Raft log")
		}
		for range 200 {
			mustApply(t, s, put("key", "value"))
			time.Sleep(2 * quietTime)
		}
		if n := s.current.monitor.stall.flushes.Load(); n > freeSmallTables+20 {
			t.Errorf("a trickle of writes has caused %d flushes", n)
		}
	})
}

func TestOneOfManyQuietStoresIsRarelyFlushed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		opts := tolerantOptions(vfs.NewMem())
		opts.FlushesRarely = true
		s := mustCreate(t, opts)
		defer mustClose(t, s)
		s.running.Go(s.upkeep.run)
		for range 60 {
			mustApply(t, s, put("key", "value"))
			time.Sleep(2 * quietTime)
		}
		if n := s.current.monitor.stall.flushes.Load(); n > 5 {
			t.Errorf("60 writes have caused %d flushes", n)
		}
		time.Sleep(time.Hour)
		if s.DurableIndex() != s.Position().Index {
			t.Error("the last write is still only in the Raft log")
		}
	})
}

// failOn makes each operation fail whose path has the given suffix.
func failOn(fs *simdisk.FS, suffix string, err error) {
	fs.SetHook(func(op simdisk.Op) error {
		if strings.HasSuffix(op.Path, suffix) {
			return err
		}
		return nil
	})
}

// TestUnreadableFileIsNeitherCorruptNorAbsent covers errors that prove nothing about a file.
func TestUnreadableFileIsNeitherCorruptNorAbsent(t *testing.T) {
	fs := simdisk.New(simdisk.Options{})
	opts := tolerantOptions(fs)
	s := withVersions(t, opts, level.Summaries)
	if err := s.CopyMetadata(); err != nil {
		t.Fatal(err)
	}
	mustClose(t, s)
	expect := func(operation string, err, want error) {
		t.Helper()
		if !errors.Is(err, want) || errors.Is(err, ErrDamaged) {
			t.Errorf("%s returned %v, expected %v", operation, err, want)
		}
	}

	failOn(fs, currentFile, syscall.EMFILE)
	_, err := ReadAuthCopy(opts)
	expect("ReadAuthCopy", err, syscall.EMFILE)

	fs.SetHook(nil)
	current, err := opts.withDefaults().verifyClosed(dbName(1))
	if err != nil {
		t.Fatal(err)
	}
	failOn(fs, current.path, syscall.EMFILE)
	_, err = InspectCorrupt(opts)
	expect("InspectCorrupt", err, syscall.EMFILE)

	fs.SetHook(nil)
	const tornRecord = "torn"
	writeFile(t, fs, current.path, append(readFile(t, fs, current.path), tornRecord...))
	opts.LogTruncated = func() group.Index { return 1000 } // only a staged snapshot can cover it
	for _, file := range []string{currentFile, stagedFile} {
		failOn(fs, file, syscall.EMFILE)
		err = opts.withDefaults().checkLastRecord(dbName(1))
		expect("checkLastRecord without "+file, err, syscall.EMFILE)
	}

	fs.SetHook(nil)
	if err := fs.Remove(opts.join(currentFile)); err != nil {
		t.Fatal(err)
	}
	failOn(fs, testDir, syscall.EACCES)
	_, err = ReadPosition(opts)
	expect("ReadPosition", err, syscall.EACCES)
}

func TestMissingMemberTableIsCorruption(t *testing.T) {
	s := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, s)
	key := []byte(metaMembers)
	if err := s.current.db.DeleteRange(key, keyAfter(key)); err != nil {
		t.Fatal(err)
	}
	if _, err := readMembers(s.current.db.Reader); !errors.Is(err, ErrDamaged) {
		t.Errorf("readMembers returned %v", err)
	}
}
