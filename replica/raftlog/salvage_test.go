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
