package store

import (
	"bytes"
	"errors"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// recordedFile records the calls that would reach the operating system.
type recordedFile struct {
	vfs.File
	failure    error // returned by Write
	data       []byte
	writes     []int
	writebacks []int64
	finished   []byte // data at the last Sync, SyncData or Close
}

func (f *recordedFile) Write(b []byte) (int, error) {
	if f.failure != nil {
		return 0, f.failure
	}
	f.data, f.writes = append(f.data, b...), append(f.writes, len(b))
	return len(b), nil
}

func (f *recordedFile) SyncTo(length int64) (bool, error) {
	f.writebacks = append(f.writebacks, length)
	return true, nil
}

func (f *recordedFile) Fd() uintptr     { return 3 }
func (f *recordedFile) Sync() error     { f.finished = f.data; return nil }
func (f *recordedFile) SyncData() error { return f.Sync() }
func (f *recordedFile) Close() error    { return f.Sync() }

func TestTableFileFlushesItsBuffer(t *testing.T) {
	data := bytes.Repeat([]byte("7 bytes"), 10_000)
	for name, finish := range map[string]func(vfs.File) error{
		"Sync": vfs.File.Sync, "SyncData": vfs.File.SyncData, "Close": vfs.File.Close,
	} {
		for _, failure := range []error{nil, syscall.ENOSPC} {
			disk := new(recordedFile)
			f := newTableFile(disk, time.Now)
			for block := range slices.Chunk(data, 5000) {
				if _, err := f.Write(block); err != nil {
					t.Fatal(err)
				}
			}
			if !slices.Equal(disk.writes, []int{tableWriteBytes}) {
				t.Errorf("writes of %v bytes, want one of %d", disk.writes, tableWriteBytes)
			}
			disk.failure = failure
			if err := finish(f); !errors.Is(err, failure) {
				t.Errorf("%s returned %v, want %v", name, err, failure)
			}
			if failure == nil && !bytes.Equal(disk.finished, data) {
				t.Errorf("%s covered %d of %d bytes", name, len(disk.finished), len(data))
			}
		}
	}
}

func TestTableFileMergesWriteback(t *testing.T) {
	for gap, want := range map[time.Duration][]int64{
		minWritebackInterval:     {0, 1, 2, 3, 4, 5, 6},
		minWritebackInterval / 3: {0, 3, 6},
	} {
		disk, now := new(recordedFile), time.Unix(1, 0)
		f := newTableFile(disk, func() time.Time { return now })
		for length := range int64(7) {
			if full, err := f.SyncTo(length); full || err != nil {
				t.Fatalf("SyncTo returned %t, %v, want neither a full sync nor an error", full, err)
			}
			now = now.Add(gap)
		}
		if !slices.Equal(disk.writebacks, want) {
			t.Errorf("a request every %v: writeback to %v, want %v", gap, disk.writebacks, want)
		}
	}
}
