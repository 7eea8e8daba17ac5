package raftlog

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// TestInconsistentRecordsAreRejected replays records whose checksums are valid, in segment 3 of a
// log that starts in segment 2 and has the entries 6 to 9.
func TestInconsistentRecordsAreRejected(t *testing.T) {
	at := func(index uint64) entryID { return entryID{index, 1} }
	entry := func(index uint64) []byte { return appendEntry(nil, testEntry(index, 1, "")) }
	first := func(floor, last entryID, lowSeq uint64) []byte {
		return checkpoint{floor: floor, last: last, lowSeq: lowSeq}.append(nil)
	}
	for _, c := range []struct {
		name    string
		typ     recordType
		payload []byte
		valid   bool
	}{
		{"next entry", typeEntry, entry(10), true},
		{"entry after a gap", typeEntry, entry(11), false},
		{"entry 0", typeEntry, entry(0), false},
		{"entry without a type", typeEntry, entry(10)[:2], false},
		{"snapshot", typeSnapshot, snapshotRecord{at(9), true}.append(nil), true},
		{"snapshot before the start", typeSnapshot, snapshotRecord{at(4), false}.append(nil),
			false},
		{"snapshot of a missing entry", typeSnapshot, snapshotRecord{at(10), true}.append(nil),
			false},
		{"snapshot with an unknown flag", typeSnapshot, []byte{9, 1, 2}, false},
		{"snapshot with a suffix", typeSnapshot, []byte{9, 1, 1, 0}, false},
		{"truncation of nothing", typeTruncate, truncation{at(5), 2}.append(nil), true},
		{"truncation before the start", typeTruncate, truncation{at(4), 2}.append(nil), false},
		{"truncation after the end", typeTruncate, truncation{at(10), 2}.append(nil), false},
		{"truncation to a deleted segment", typeTruncate, truncation{at(7), 1}.append(nil), false},
		{"truncation to a future segment", typeTruncate, truncation{at(7), 4}.append(nil), false},
		{"truncation with a suffix", typeTruncate, []byte{7, 1, 2, 0}, false},
		{"checkpoint", typeCheckpoint, first(at(5), at(9), 3), true},
		{"checkpoint with a suffix", typeCheckpoint, append(first(at(5), at(9), 3), 0), false},
		{"checkpoint with two terms", typeCheckpoint, first(at(5), entryID{5, 2}, 3), false},
		{"checkpoint of a future segment", typeCheckpoint, first(at(5), at(9), 4), false},
		{"unknown type", typeEnd + 1, nil, false},
	} {
		r := replay{
			seq: 3, lowSeq: 2, table: table{floor: at(5), base: at(5), locs: make([]location, 4)},
		}
		rec := record{offset: 800, typ: c.typ, payload: c.payload}
		if c.typ == typeCheckpoint {
			rec.offset = segmentHeaderSize
		}
		err := r.applyRecord(rec)
		if (c.valid && err != nil) || (!c.valid && !errors.Is(err, ErrDamaged)) {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

func TestCheckpointWithAnotherLastTermIsRejected(t *testing.T) {
	// A replay that starts in a later segment may not know the term, which is then 0.
	for known, valid := range map[uint64]bool{0: true, 1: false, 2: true} {
		r := replay{started: true, table: table{base: entryID{9, known}}}
		rec := record{payload: checkpoint{last: entryID{9, 2}}.append(nil)}
		if got := r.applyCheckpoint(rec, new(Record)); got != valid {
			t.Errorf("after term %d: accepted %t", known, got)
		}
	}
}

// TestInvalidHeadersAreRejected opens segments whose header checksums are valid.
func TestInvalidHeadersAreRejected(t *testing.T) {
	for name, h := range map[string]segmentHeader{
		"version 0": {sizeBytes: 1024},
		"too small": {version: formatVersion, sizeBytes: segmentHeaderSize - 1},
	} {
		fs, path := vfs.NewMem(), "log/"+segmentName(1)
		mustClose(t, mustCreate(t, testOptions(fs), Snapshot{}))
		b := readAll(t, fs, path)
		h.identity, h.seq = testIdentity, 1
		copy(b, h.encode())
		writeAll(t, fs, path, b)
		if _, err := Open(testOptions(fs)); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// segmentOf returns a segment that holds exactly the given records, which have no payload. A
// record's offset is ignored, and its zero value leaves a gap.
func segmentOf(records ...record) []byte {
	b := make([]byte, segmentHeaderSize)
	for _, r := range records {
		r.offset = int64(len(b))
		b = beginRecord(b)
		if r.typ != 0 {
			b = finishRecord(b, int(r.offset), 1, r)
		}
	}
	return b
}

func TestScanSegment(t *testing.T) {
	const second = segmentHeaderSize + recordHeaderSize // the offset of the second record
	boot := func(n uint64) record {
		return record{typ: typeBoot, boot: n, syncedTo: segmentHeaderSize}
	}
	mark := func(synced int64) record { return record{typ: typeMark, boot: 2, syncedTo: synced} }
	for name, c := range map[string]struct {
		after   []record // the records after the first
		dropped int
		corrupt bool
	}{
		"remnant of an earlier boot": {after: []record{boot(1), boot(1)}},
		"torn write": {
			after: []record{{}, boot(2), boot(2), mark(second)}, dropped: 2,
		},
		"only the last bytes prove a sync": {
			after: []record{{}, boot(2), mark(second + 1)}, dropped: 1, corrupt: true,
		},
	} {
		data := segmentOf(append([]record{boot(2)}, c.after...)...)
		got, err := scanSegment("log", data, 1, 0, false, func(record) error { return nil })
		if got.offset != second || got.droppedRecords != c.dropped || (err != nil) != c.corrupt {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
}

func TestOtherFilesAreNotSegments(t *testing.T) {
	for _, name := range []string{"000000000000000A.log", "a.log", "000000000000000a"} {
		if seq, ok := parseSegmentName(name); ok {
			t.Errorf("%s is segment %d", name, seq)
		}
	}
}

func TestInvalidOptions(t *testing.T) {
	for _, opts := range []Options{
		{Dir: "log"}, {FS: vfs.NewMem()},
		{FS: vfs.NewMem(), Dir: "log", SegmentSizeBytes: minSegmentSizeBytes - recordAlign},
		{FS: vfs.NewMem(), Dir: "log", SegmentSizeBytes: minSegmentSizeBytes + 1},
	} {
		if _, err := opts.validate(); !errors.Is(err, ErrOptions) {
			t.Errorf("%+v: %v", opts, err)
		}
	}
	largest := Options{FS: vfs.NewMem(), Dir: "log", SegmentSizeBytes: maxSegmentSizeBytes}
	if got, err := largest.validate(); err != nil || got.CacheBytes <= 0 {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestInvalidBatchesAreRejected(t *testing.T) {
	l := mustCreate(t, testOptions(vfs.NewMem()), Snapshot{})
	for name, entries := range map[string][]*raftpb.Entry{
		"gap":          {testEntry(1, 1, ""), testEntry(3, 1, "")},
		"falling term": {testEntry(1, 2, ""), testEntry(2, 1, "")},
	} {
		if err := l.Append(Batch{Entries: entries}); !errors.Is(err, ErrRefused) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestEmptyAndReversedRanges(t *testing.T) {
	l := mustCreate(t, testOptions(vfs.NewMem()), Snapshot{})
	mustAppend(t, l, Batch{Entries: testEntries(1, 3, 1)})
	if got, err := l.Entries(2, 2, 100); len(got) != 0 || err != nil {
		t.Errorf("empty range: %v, %v", got, err)
	}
	if _, err := l.Entries(3, 2, 100); !errors.Is(err, raft.ErrUnavailable) {
		t.Errorf("reversed range: %v", err)
	}
}

func TestInspectReportsConfigurationChanges(t *testing.T) {
	fs := vfs.NewMem()
	entries := testEntries(1, 2, 1)
	entries[1].Type = raftpb.EntryConfChangeV2.Enum()
	mustAppend(t, mustCreate(t, testOptions(fs), Snapshot{}), Batch{Entries: entries})
	var changes []uint64
	if err := Inspect(fs, "log", func(r Record) error {
		if r.Config {
			changes = append(changes, r.Index)
		}
		return nil
	}); err != nil || !slices.Equal(changes, []uint64{2}) {
		t.Errorf("changes at %v, %v", changes, err)
	}
}

func TestHeaderOfAnotherFormatIsRejected(t *testing.T) {
	b := segmentHeader{version: formatVersion}.encode()[:segmentHeaderSize-crc32.Size]
	b[0]++
	b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
	if _, ok := decodeSegmentHeader(b); ok {
		t.Error("accepted a wrong magic number with a valid checksum")
	}
}

// TestTruncationSuppliesAnUnknownTerm replays a truncation up to an entry whose segment is gone.
func TestTruncationSuppliesAnUnknownTerm(t *testing.T) {
	replayed := table{floor: entryID{5, 1}, base: entryID{index: 9}}
	replayed.raise(entryID{9, 2})
	if replayed.last() != (entryID{9, 2}) {
		t.Errorf("the last entry is %v", replayed.last())
	}
}

// A snapshot that does not match the log drops all entries, so the next one must follow it.
func TestGapAfterASnapshotIsRejected(t *testing.T) {
	old := Batch{Entries: testEntries(1, 10, 1)}
	gap := Batch{Snapshot: &Snapshot{Index: 5, Term: 2}, Entries: testEntries(9, 9, 2)}
	l := mustCreate(t, testOptions(vfs.NewMem()), Snapshot{})
	if err := l.Append(old, gap); !errors.Is(err, ErrRefused) {
		t.Errorf("in one call: %v", err)
	}
	mustAppend(t, l, old)
	if err := l.Append(gap); !errors.Is(err, ErrRefused) {
		t.Errorf("in two calls: %v", err)
	}
	gap.Snapshot.Term = 1
	mustAppend(t, l, gap)
}
