package raftlog

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"
)

// overwrittenLog returns a closed log of several segments. A new leader has replaced its entries
// from 63 onward.
func overwrittenLog(t testing.TB) (fs vfs.FS, paths []string) {
	fs = vfs.NewMem()
	l := mustCreate(t, testOptions(fs), Snapshot{Index: 1, Term: 1})
	for i, entries := range [][]*raftpb.Entry{testEntries(2, 64, 2), testEntries(63, 65, 3)} {
		mustAppend(t, l, Batch{
			HardState: testHardState(uint64(2+i), 3, 1), Entries: entries, Sync: true,
		})
	}
	for _, s := range l.segments {
		paths = append(paths, s.path)
	}
	mustClose(t, l)
	return fs, paths
}

const salvagedInFull = "61-2 62-2 63-3 64-3 65-3 true"

// salvageAfter60 returns the indexes and terms of the entries, and whether they are complete.
func salvageAfter60(t testing.TB, fs vfs.FS) (result string) {
	s, err := Salvage(testOptions(fs), Snapshot{Index: 60, Term: 2}, func(e *raftpb.Entry) error {
		result += strings.TrimPrefix(string(e.Data), "data-") + " "
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return result + fmt.Sprint(s.Complete)
}

func TestSalvage(t *testing.T) {
	for corrupt, want := range map[string]string{
		"nothing":    salvagedInFull,
		segmentMagic: salvagedInFull,
		"data-1":     salvagedInFull,
		"data-60-2":  salvagedInFull,
		"data-62-2":  "61-2 false",
		"data-63-3":  "61-2 62-2 63-2 false", // 64-3 must not follow the replaced entry
		"data-65-3":  "61-2 62-2 63-3 64-3 false",
	} {
		fs, paths := overwrittenLog(t)
		for _, path := range paths {
			writeAll(t, fs, path,
				bytes.ReplaceAll(readAll(t, fs, path), []byte(corrupt), zeros[:len(corrupt)]))
		}
		if got := salvageAfter60(t, fs); got != want {
			t.Errorf("without %s: got %s, want %s", corrupt, got, want)
		}
	}
}

// FuzzSalvage overwrites a part of a segment. No loss may remain unreported.
func FuzzSalvage(f *testing.F) {
	for at := uint(0); at < 4096; at += 200 {
		f.Add(at, []byte("garbage"))
		f.Add(at, zeros[:1024])
	}
	f.Fuzz(func(t *testing.T, at uint, garbage []byte) {
		fs, paths := overwrittenLog(t)
		path := paths[at/1024%uint(len(paths))]
		b := readAll(t, fs, path)
		copy(b[at%1024:], garbage)
		writeAll(t, fs, path, b)
		detected := Inspect(fs, "log", func(Record) error { return nil }) != nil
		got := salvageAfter60(t, fs)
		if detected && strings.HasSuffix(got, "true") && got != salvagedInFull {
			t.Error(got)
		}
	})
}

// A record with a valid checksum and a malformed payload counts as unreadable. It must not be
// applied with zero values, which would discard the entries before it.
func TestSalvageSkipsMalformedRecord(t *testing.T) {
	for _, typ := range []recordType{typeCheckpoint, typeEntry, typeHardState, typeSnapshot} {
		s := &salvager{seq: 1, data: make([]byte, segmentHeaderSize)}
		addRecord := func(typ recordType, payload []byte) {
			start := len(s.data)
			r := record{offset: int64(start), typ: typ}
			s.data = append(beginRecord(s.data), payload...)
			s.data = finishRecord(s.data, start, salt(s.opts.Identity, s.seq), r)
		}
		addRecord(typeEntry, []byte{1, 1, 0}) // index, term, type
		addRecord(typ, nil)
		s.scan()
		if len(s.chain) != 1 {
			t.Errorf("%v: the chain has %d entries, want 1", typ, len(s.chain))
		}
		if !s.skipped {
			t.Errorf("%v: the record does not count as skipped", typ)
		}
	}
}
