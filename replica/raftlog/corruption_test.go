package raftlog

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

// smallLog returns an open log with three segments, one of them recycled, and every record type. It
// also returns the log's expected state.
func smallLog(t testing.TB) (*vfs.MemFS, *Log, string) {
	fs := vfs.NewCrashableMem()
	l := mustCreate(t, testOptions(fs), Snapshot{Index: 1, Term: 1})
	mustAppend(t, l, Batch{
		HardState: testHardState(2, 3, 1), Entries: testEntries(2, 60, 2), Sync: true,
	})
	if err := l.TruncateBelow(30); err != nil {
		t.Fatal(err)
	}
	mustAppend(t, l, Batch{
		HardState: testHardState(3, 3, 31), Snapshot: &Snapshot{Index: 40, Term: 2}, Sync: true,
	})
	mustClose(t, l)
	l = mustOpen(t, testOptions(fs))
	mustAppend(t, l, Batch{Entries: testEntries(61, 66, 3), Sync: true})
	mustAppend(t, l, Batch{HardState: testHardState(3, 3, 50), Sync: true})
	mustAppend(t, l, Batch{Entries: testEntries(67, 69, 3), Sync: true})
	state, err := describe(l)
	if err != nil {
		t.Fatal(err)
	}
	return fs, l, state
}

// checkRejection verifies that err is of the given kind and names the file, an offset and a remedy.
func checkRejection(err error, kind error, file string) error {
	if !errors.Is(err, kind) {
		return fmt.Errorf("got %w, want %w", err, kind)
	}
	for _, part := range []string{file, "at offset ", ";"} {
		if !strings.Contains(err.Error(), part) {
			return fmt.Errorf("%w does not contain %q", err, part)
		}
	}
	return nil
}

// forEachFlip calls f with a corrupted copy of the log for every byte of every segment, using
// several bit masks.
func forEachFlip(t *testing.T, fs *vfs.MemFS, f func(flipped *vfs.MemFS, seq uint64, at int)) {
	seqs, err := listSegments(fs, "log")
	if err != nil || len(seqs) < 3 {
		t.Fatal(seqs, err)
	}
	for _, file := range seqs {
		seq, path := file.seq, file.path
		b := readAll(t, fs, path)
		for at := range b {
			for _, mask := range []byte{1, 0x80, 0xff} {
				b[at] ^= mask
				c := fs.CrashClone(vfs.CrashCloneCfg{})
				writeAll(t, c, path, b)
				b[at] ^= mask
				f(c, seq, at)
			}
		}
	}
}

// TestEveryFlippedByteAfterCloseIsFound corrupts every byte of a closed log, and the next test
// does the same after a process kill. Each corruption must be reported with its location or be
// harmless. No entry may be lost silently.
func TestEveryFlippedByteAfterCloseIsFound(t *testing.T) {
	testrun.RequireE2E(t)
	fs, l, _ := smallLog(t)
	mustAppend(t, l, Batch{Entries: testEntries(70, 71, 3)}) // Close syncs it
	state, err := describe(l)
	if err != nil {
		t.Fatal(err)
	}
	mustClose(t, l)
	flipAll(t, fs.CrashClone(vfs.CrashCloneCfg{}), state)
}

func TestEveryFlippedByteAfterKillIsFound(t *testing.T) {
	testrun.RequireE2E(t)
	fs, l, state := smallLog(t)
	if err := l.Mark(); err != nil {
		t.Fatal(err)
	}
	all := fs.CrashClone(vfs.CrashCloneCfg{
		UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1)),
	})
	flipAll(t, all, state)
}

func flipAll(t *testing.T, fs *vfs.MemFS, state string) {
	found, harmless := 0, 0
	forEachFlip(t, fs, func(flipped *vfs.MemFS, seq uint64, at int) {
		inspected := Inspect(flipped, "log", func(Record) error { return nil })
		l, err := Open(testOptions(flipped))
		if (err == nil) != (inspected == nil) {
			t.Fatalf("segment %d byte %d: Open returned %v, Inspect %v", seq, at, err, inspected)
		}
		if err != nil {
			found++
			if err := checkRejection(err, ErrDamaged, "log/"+segmentName(seq)); err != nil {
				t.Fatalf("segment %d byte %d: %v", seq, at, err)
			}
			return
		}
		harmless++
		if got, err := describe(l); got != state || err != nil {
			t.Fatalf("segment %d byte %d: silently changed to\n%s (%v)\nwant\n%s", seq, at, got,
				err, state)
		}
		mustClose(t, l)
	})
	if found < harmless {
		t.Fatalf("%d flips found, %d harmless", found, harmless)
	}
}

// TestFlippedByteAfterPowerCut documents the one case that is indistinguishable from a torn write:
// corruption of the last write before power loss, whose mark did not reach the disk. It truncates
// the log within that write. Corruption anywhere else is reported or harmless.
func TestFlippedByteAfterPowerCut(t *testing.T) {
	fs, l, state := smallLog(t)
	cut := fs.CrashClone(vfs.CrashCloneCfg{})
	used := int(l.current().usedBytes)
	lastWrite := used - int(3*recordBytes(entryHeaderMaxOf("data-67-3")))
	lost := 0
	forEachFlip(t, cut, func(flipped *vfs.MemFS, seq uint64, at int) {
		o, err := Open(testOptions(flipped))
		inLast := seq == l.current().seq && at >= lastWrite && at < used
		if err != nil {
			err := checkRejection(err, ErrDamaged, "log/"+segmentName(seq))
			if err != nil || inLast {
				t.Fatalf("segment %d byte %d: %v", seq, at, err)
			}
			return
		}
		got, err := describe(o)
		if err != nil {
			t.Fatal(err)
		}
		if got != state {
			lost++
			if last, _ := o.LastIndex(); !inLast || last < 66 {
				t.Fatalf("segment %d byte %d (last write %d to %d): silently changed to\n%s", seq,
					at,
					lastWrite, used, got)
			}
		} else if inLast {
			t.Fatalf("segment %d byte %d: the flip went unnoticed", seq, at)
		}
		mustClose(t, o)
	})
	if lost != 3*(used-lastWrite) {
		t.Fatalf("%d flips in a last write of %d bytes", lost, used-lastWrite)
	}
}

// entryHeaderMaxOf returns the payload size of a small entry, whose index, term and type take one
// byte each.
func entryHeaderMaxOf(data string) int { return 3 + len(data) }

// TestTornAtEveryByte tears the last, unsynced write at every byte. All acknowledged data must
// survive, and the log must remain writable.
func TestTornAtEveryByte(t *testing.T) {
	fs, l, _ := smallLog(t)
	before := newModelOf(t, l)
	batch := Batch{HardState: testHardState(4, 1, 60), Entries: testEntries(66, 70, 4)}
	from := l.current().usedBytes
	mustAppend(t, l, batch)
	to := l.current().usedBytes
	allowed := []string{before.opened().String()}
	for _, m := range before.steps(batch) {
		allowed = append(allowed, m.opened().String())
	}
	path := l.current().path
	now := readAll(t, fs, path)
	seen := map[string]bool{}
	for cut := from; cut <= to; cut++ {
		c := fs.CrashClone(vfs.CrashCloneCfg{})
		b := readAll(t, c, path)
		copy(b[:cut], now[:cut])
		writeAll(t, c, path, b)
		o := mustOpen(t, testOptions(c))
		got, err := describe(o)
		if err != nil || !slices.Contains(allowed, got) {
			t.Fatalf("cut at %d of %d to %d: %s, %v", cut, from, to, got, err)
		}
		seen[got] = true
		last, _ := o.LastIndex()
		mustAppend(t, o, Batch{Entries: testEntries(last+1, last+3, 8), Sync: true})
		want, _ := describe(o)
		mustClose(t, o)
		o = mustOpen(t, testOptions(c))
		if got, _ := describe(o); got != want {
			t.Fatalf("cut at %d: after the repair\n%s\nwant\n%s", cut, got, want)
		}
		mustClose(t, o)
	}
	if len(seen) != len(allowed) {
		t.Fatalf("reached %d states of %d", len(seen), len(allowed))
	}
}

func newModelOf(t *testing.T, l *Log) *model {
	t.Helper()
	m := newModel(l.Snapshot())
	m.hard, m.floor = l.table.hard, l.table.floor
	last, _ := l.LastIndex()
	entries, err := l.Entries(m.floor.index+1, last+1, 1<<40)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		m.put(e)
	}
	return m
}

// TestShortenedAndMissingFiles truncates each segment to every length, and deletes each segment
// except the last.
func TestShortenedAndMissingFiles(t *testing.T) {
	fs, l, _ := smallLog(t)
	for _, s := range l.segments {
		b := readAll(t, fs, s.path)
		for n := range b {
			c := fs.CrashClone(vfs.CrashCloneCfg{})
			writeAll(t, c, s.path, b[:n])
			_, err := Open(testOptions(c))
			if err := checkRejection(err, ErrDamaged, s.path); err != nil {
				t.Fatalf("%s of %d bytes: %v", s.path, n, err)
			}
		}
		if s == l.current() {
			continue
		}
		c := fs.CrashClone(vfs.CrashCloneCfg{})
		if err := c.Remove(s.path); err != nil {
			t.Fatal(err)
		}
		_, err := Open(testOptions(c))
		if err := checkRejection(err, ErrDamaged, s.path); err != nil {
			t.Fatalf("%s missing: %v", s.path, err)
		}
	}
}

// TestMiddleOfTheLogIsNeverCut corrupts a record that later writes prove to have been synced.
func TestMiddleOfTheLogIsNeverCut(t *testing.T) {
	fs, l, _ := smallLog(t)
	path := l.current().path
	var entry66 Record
	if err := Inspect(fs, "log", func(r Record) error {
		if r.Type == "entry" && r.Index == 66 {
			entry66 = r
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	c := fs.CrashClone(vfs.CrashCloneCfg{})
	b := readAll(t, c, path)
	clear(b[entry66.Offset : entry66.Offset+entry66.Bytes])
	writeAll(t, c, path, b)
	_, err := Open(testOptions(c))
	if err := checkRejection(err, ErrDamaged, path); err != nil {
		t.Fatal(err)
	}
	if want := fmt.Sprintf("at offset %d:", entry66.Offset); !strings.Contains(err.Error(), want) {
		t.Fatalf("%v does not contain %q", err, want)
	}
	if got := readAll(t, c, path); !slices.Equal(got, b) {
		t.Fatal("Open modified a corrupt log")
	}
}

// TestLastRecordIsFoundAfterZeros zeroes ranges of all lengths before the last record. The scan
// must still find that record, which proves that the range was synced.
func TestLastRecordIsFoundAfterZeros(t *testing.T) {
	fs := vfs.NewMem()
	opts := testOptions(fs)
	opts.SegmentSizeBytes = 1 << 16
	l := mustCreate(t, opts, Snapshot{})
	const entries = 1000
	mustAppend(t, l, Batch{Entries: testEntries(1, entries, 1), Sync: true})
	mustAppend(t, l, Batch{Entries: testEntries(entries+1, entries+1, 1), Sync: true})
	path, places := l.current().path, l.table.locs
	last := places[entries].offset
	whole := readAll(t, fs, path)
	for _, p := range places[:entries] {
		b := slices.Clone(whole)
		clear(b[p.offset:last])
		_, err := scanSegment(path, b, salt(opts.Identity, 1), 0, false,
			func(record) error { return nil })
		if err := checkRejection(err, ErrDamaged, path); err != nil {
			t.Fatalf("%d bytes zeroed: %v", last-p.offset, err)
		}
	}
}

// TestReadFindsCorruption corrupts an entry on disk while the log is open.
func TestReadFindsCorruption(t *testing.T) {
	fs, l, _ := smallLog(t)
	p := l.table.locs[0]
	path := l.segments[0].path
	f, err := fs.OpenReadWrite(path, diskCategory)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte{0xff}, int64(p.offset)+30); err != nil {
		t.Fatal(err)
	}
	_, err = l.Entries(l.table.floor.index+1, l.table.floor.index+3, 1<<20)
	if err := checkRejection(err, ErrDamaged, path); err != nil {
		t.Fatal(err)
	}
}

func TestForeignAndNewerLogsAreRefused(t *testing.T) {
	fs, l, state := smallLog(t)
	mustClose(t, l)
	for _, id := range []Identity{
		{Cluster: 1, Member: testIdentity.Member}, {Cluster: testIdentity.Cluster, Member: 1},
	} {
		opts := testOptions(fs)
		opts.Identity = id
		_, err := Open(opts)
		if err := checkRejection(err, ErrForeign, l.segments[0].path); err != nil {
			t.Fatal(err)
		}
	}
	path := l.segments[1].path
	was := readAll(t, fs, path)
	newer := slices.Clone(was)
	copy(newer,
		segmentHeader{
			version: 2, identity: testIdentity, seq: l.segments[1].seq, sizeBytes: 1024,
		}.encode())
	writeAll(t, fs, path, newer)
	_, err := Open(testOptions(fs))
	if bad := checkRejection(err, ErrNewerFormat, path); bad != nil ||
		!strings.Contains(err.Error(), "version is 2") {
		t.Fatal(err, bad)
	}
	writeAll(t, fs, path, was)
	l = mustOpen(t, testOptions(fs))
	if got, err := describe(l); got != state || err != nil {
		t.Fatal("a refused Open changed the log", got, err)
	}
}

// TestMisplacedRecordsAreRejected decodes a valid record at another offset, and with the salt of
// another segment, member and cluster.
func TestMisplacedRecordsAreRejected(t *testing.T) {
	seed := salt(testIdentity, 1)
	b := finishRecord(appendEntry(beginRecord(nil), testEntry(1, 1, "data")), 0, seed, record{
		offset: 800, typ: typeEntry, boot: 1, syncedTo: 800,
	})
	if _, ok := decodeRecord(b, seed, 800); !ok {
		t.Fatal("the original record is rejected")
	}
	if _, ok := decodeRecord(b, seed, 808); ok {
		t.Fatal("the record is accepted at another offset")
	}
	other := testIdentity
	other.Member++
	foreign := testIdentity
	foreign.Cluster++
	for _, seed := range []uint32{salt(testIdentity, 2), salt(other, 1), salt(foreign, 1)} {
		if _, ok := decodeRecord(b, seed, 800); ok {
			t.Fatal("the record is accepted with another salt")
		}
	}
}

// TestSegmentOfAnotherHistoryIsRefused replaces a segment with one from a log that has the same
// identity but different contents.
func TestSegmentOfAnotherHistoryIsRefused(t *testing.T) {
	fs, other := vfs.NewMem(), vfs.NewMem()
	for i, fs := range []vfs.FS{fs, other} {
		l := mustCreate(t, testOptions(fs), Snapshot{})
		mustAppend(t, l, Batch{
			HardState: testHardState(1, uint64(i), 0), Entries: testEntries(1, 40, 1), Sync: true,
		})
		mustClose(t, l)
	}
	path := "log/" + segmentName(2)
	writeAll(t, fs, path, readAll(t, other, path))
	_, err := Open(testOptions(fs))
	if err := checkRejection(err, ErrDamaged, path); err != nil {
		t.Fatal(err)
	}
}
