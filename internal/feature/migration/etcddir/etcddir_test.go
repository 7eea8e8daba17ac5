package etcddir

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

const logName = "0000000000000000-0000000000000000.wal"

// golden returns the WAL of a real etcd member.
func golden(t testing.TB) []byte {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("testdata", "3.7.3", "member", "wal", logName))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// readLog reads a WAL that consists of the given files.
func readLog(t testing.TB, files ...[]byte) (*Log, error) {
	t.Helper()
	fs := vfs.NewMem()
	for i, b := range files {
		name := strings.Replace(logName, "0000000000000000-",
			"000000000000000"+string(rune('0'+i))+"-", 1)
		f, err := fs.Create(name, vfs.WriteCategoryUnspecified)
		if err != nil {
			t.Fatal(err)
		}
		_, err = f.Write(b)
		if err := errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
	}
	return ReadLog(fs, "", nil)
}

// TestGolden reads a directory that etcd wrote.
func TestGolden(t *testing.T) {
	d, err := Open(vfs.Default, filepath.Join("testdata", "3.7.3"), "")
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	l := d.Log
	if l.Member == 0 || l.Cluster == 0 || l.Vote != l.Member || l.Term != 2 || l.First != 1 ||
		l.Last != 58 || l.Torn != "" {
		t.Errorf("log %+v", l)
	}
	if d.Index != 10 || d.Term != 2 || len(d.Members) != 1 || d.Members[0].ID != l.Member ||
		d.Members[0].Name != "a" {
		t.Errorf("database at entry %d of term %d, members %v", d.Index, d.Term, d.Members)
	}
	if tail, err := d.Tail(); err != nil || len(tail) != 48 || tail[0].GetIndex() != 11 {
		t.Errorf("the tail has %d entries: %v", len(tail), err)
	}
}

// TestTruncatedWAL truncates the WAL at many offsets, as a crash might, and checks that the
// preceding entries are read.
func TestTruncatedWAL(t *testing.T) {
	whole := golden(t)
	last := uint64(0)
	for size := 200; size <= len(whole); size += 7 {
		l, err := readLog(t, whole[:size])
		if err != nil {
			t.Fatalf("cut to %d bytes: %v", size, err)
		}
		if l.Last < last || l.Last > last+1 {
			t.Fatalf("truncated to %d bytes, the WAL ends at entry %d; with 7 bytes less, at %d",
				size, l.Last, last)
		}
		last = l.Last
	}
	if last != 58 {
		t.Errorf("the complete WAL ends at entry %d", last)
	}
	if _, err := readLog(t, whole[:3000], whole); !errors.Is(err, ErrDamaged) {
		t.Errorf("truncated first of two files: %v", err)
	}
}

// TestFlippedBytes checks that corruption is reported, unless it looks like a torn write: a length
// that is zero or extends past the end of the file.
func TestFlippedBytes(t *testing.T) {
	whole := golden(t)
	detected := 0
	for at := 0; at < len(whole)-80; at += 3 {
		changed := bytes.Clone(whole)
		changed[at] ^= 0x41
		l, err := readLog(t, changed)
		switch {
		case errors.Is(err, ErrDamaged):
			detected++
		case err != nil:
			t.Fatalf("byte %d: %v", at, err)
		case l.Last == 58 && l.Torn == "" && !isPadding(whole, at):
			t.Fatalf("corruption of byte %d was not detected", at)
		}
	}
	if detected < len(whole)/4 {
		t.Errorf("corruption was detected only %d times", detected)
	}
}

// isPadding reports whether the byte is outside any record's content: either padding, which has no
// checksum, or the top byte of a length.
func isPadding(b []byte, at int) bool {
	for offset := 0; offset+frameBytes < len(b); {
		message, padding := frameSizes(binary.LittleEndian.Uint64(b[offset:]))
		end := offset + frameBytes + int(message+padding)
		if at < end {
			return at == offset+7 || at >= end-int(padding)
		}
		offset = end
	}
	return true
}

// logWriter writes a WAL in etcd's format.
type logWriter struct {
	bytes.Buffer
	sum uint32
}

func (w *logWriter) record(typ recordType, data []byte) {
	sum := w.sum
	if typ != typeCRC {
		w.sum = crc32.Update(w.sum, castagnoli, data)
		sum = w.sum
	}
	b := protowire.AppendVarint(protowire.AppendTag(nil, 1, protowire.VarintType), uint64(typ))
	b = protowire.AppendVarint(protowire.AppendTag(b, 2, protowire.VarintType), uint64(sum))
	if data != nil {
		b = protowire.AppendBytes(protowire.AppendTag(b, 3, protowire.BytesType), data)
	}
	length := uint64(len(b))
	if padding := -len(b) & 7; padding > 0 {
		length |= uint64(0x80|padding) << 56
		b = append(b, make([]byte, padding)...)
	}
	w.Write(binary.LittleEndian.AppendUint64(nil, length))
	w.Write(b)
}

func numbers(values ...uint64) (b []byte) {
	for i, v := range values {
		b = protowire.AppendVarint(protowire.AppendTag(b, protowire.Number(i+1),
			protowire.VarintType), v)
	}
	return b
}

func (w *logWriter) begin() {
	w.record(typeCRC, nil)
	w.record(typeMetadata, numbers(7, 8))
}

func (w *logWriter) message(typ recordType, m proto.Message) {
	b, err := proto.Marshal(m)
	if err != nil {
		panic(err)
	}
	w.record(typ, b)
}

func (w *logWriter) entry(index, term uint64) {
	w.message(typeEntry, &raftpb.Entry{Index: new(index), Term: new(term), Data: []byte("x")})
}

func (w *logWriter) state(term, commit uint64) {
	w.message(typeState, &raftpb.HardState{
		Term: new(term), Vote: new(uint64(7)), Commit: new(commit),
	})
}

// TestEffectiveEntries covers overwritten entries, local snapshots and snapshots received from the
// leader.
func TestEffectiveEntries(t *testing.T) {
	for name, c := range map[string]struct {
		write       func(w *logWriter)
		first, last uint64
		mark        uint64
	}{
		"overwritten": {func(w *logWriter) {
			for i := range uint64(9) {
				w.entry(i+1, 1)
			}
			w.entry(4, 2)
			w.state(2, 3)
		}, 1, 4, 0},
		"local snapshot": {func(w *logWriter) {
			for i := range uint64(9) {
				w.entry(i+1, 1)
			}
			w.record(typeSnapshot, numbers(5, 1))
			w.state(1, 8)
		}, 1, 9, 5},
		"snapshot before the first file": {func(w *logWriter) {
			w.entry(8, 1)
			w.record(typeSnapshot, numbers(5, 1))
			w.state(1, 8)
		}, 8, 8, 5},
		"received snapshot": {func(w *logWriter) {
			w.entry(1, 1)
			w.record(typeSnapshot, numbers(50, 3))
			w.state(3, 50)
		}, 0, 0, 50},
		"received snapshot that conflicts with entries": {func(w *logWriter) {
			for i := range uint64(60) {
				w.entry(i+1, 1)
			}
			w.record(typeSnapshot, numbers(50, 3))
			w.state(3, 50)
			w.entry(51, 3)
		}, 51, 51, 50},
		"received snapshot, not committed": {func(w *logWriter) {
			w.entry(1, 1)
			w.state(1, 1)
			w.record(typeSnapshot, numbers(50, 3))
		}, 1, 1, 0},
	} {
		w := &logWriter{}
		w.begin()
		c.write(w)
		l, err := readLog(t, w.Bytes())
		if err != nil || l.First != c.first || l.Last != c.last || l.Newest().Index != c.mark {
			t.Errorf("%s: %+v, %v", name, l, err)
		}
	}
}

// TestTornSector covers a record of which only some sectors reached the disk.
func TestTornSector(t *testing.T) {
	w := &logWriter{}
	w.begin()
	w.entry(1, 1)
	size := w.Len()
	w.message(typeEntry, &raftpb.Entry{
		Index: new(uint64(2)), Term: new(uint64(1)), Data: bytes.Repeat([]byte("x"), 2000),
	})
	b := w.Bytes()
	clear(b[1024:1536])
	if l, err := readLog(t, b); err != nil || l.Last != 1 || !strings.Contains(l.Torn, "offset") {
		t.Errorf("torn at %d: %+v, %v", size, l, err)
	}
	b[1500] = 1
	if _, err := readLog(t, b); !errors.Is(err, ErrDamaged) {
		t.Errorf("no sector is empty: %v", err)
	}
}

func TestMissingFile(t *testing.T) {
	fs := vfs.NewMem()
	for _, name := range []string{logName, strings.Replace(logName, "0-", "2-", 1), "0.tmp"} {
		f, err := fs.Create(name, vfs.WriteCategoryUnspecified)
		if err := errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := ReadLog(fs, "", nil); !errors.Is(err, ErrDamaged) ||
		!strings.Contains(err.Error(), "a WAL file is missing between") {
		t.Errorf("got %v", err)
	}
}

func FuzzReadLog(f *testing.F) {
	whole := golden(f)
	f.Add(whole[:1024])
	w := &logWriter{}
	w.begin()
	w.entry(1, 1)
	w.state(1, 1)
	f.Add(w.Bytes())
	if !bytes.Equal(withChecksums(w.Bytes()), w.Bytes()) {
		f.Fatal("withChecksums changed a valid WAL")
	}
	run := func(t *testing.T, b []byte) {
		l, err := readLog(t, b)
		if err != nil && !errors.Is(err, ErrDamaged) {
			t.Errorf("%v", err)
		}
		if err == nil && (l.First > l.Last || l.Member == 0) {
			t.Errorf("%+v", l)
		}
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		run(t, b)
		run(t, withChecksums(b))
	})
}

// withChecksums returns a copy of a WAL file with the checksums of its records recomputed.
func withChecksums(b []byte) []byte {
	var w logWriter
	for len(b) >= frameBytes {
		message, padding := frameSizes(binary.LittleEndian.Uint64(b))
		if frameBytes+message+padding > int64(len(b)) {
			break
		}
		r, err := decodeRecord(b[frameBytes:][:message])
		if err != nil {
			break
		}
		w.record(r.typ, r.data)
		b = b[frameBytes+message+padding:]
	}
	return append(w.Bytes(), b...)
}

func FuzzRecord(f *testing.F) {
	f.Add(numbers(1, 2))
	f.Fuzz(func(_ *testing.T, b []byte) {
		_, _ = decodeRecord(b)
		_, _ = decodeSnapshot(b)
		_, _ = decodeIdentity(b)
		_, _ = DecodeChange(&raftpb.Entry{Type: raftpb.EntryConfChange.Enum(), Data: b})
	})
}
