package archive

import (
	"context"
	"errors"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/util/disk"
)

func openTempDirectory(t *testing.T) Store {
	dir, err := OpenDirectory(t.TempDir(), false)
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestMemoryOfABurstIsGivenBack(t *testing.T) {
	// A trickle of writes is never idle, but takes long to reach mergeCount.
	for pause, wantDelay := range map[time.Duration]time.Duration{
		time.Hour: idleMergeDelay, idleMergeDelay / 2: maxMergeDelay,
	} {
		synctest.Test(t, func(t *testing.T) {
			budget := NewBudget(1)
			w := writer{to: openTempDirectory(t), budget: budget, run: 1, next: 1}
			write := func(sizeBytes int) {
				entry := &raftpb.Entry{Index: new(uint64(w.next)), Data: make([]byte, sizeBytes)}
				if err := w.write(t.Context(), []*raftpb.Entry{entry}, nil); err != nil {
					t.Fatal(err)
				}
			}
			began := time.Now()
			write(logBytes / 4)
			for budget.mergeBytes.Load() > 0 && time.Since(began) <= maxMergeDelay {
				time.Sleep(time.Second)
				if time.Since(began)%pause == 0 {
					write(1)
				}
				if err := w.mergeIfOverdue(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			if delay := time.Since(began); delay != wantDelay {
				t.Errorf("with a write every %v, the burst was held for %v", pause, delay)
			}
			runtime.GC()
			if d, _ := budget.acquire(t.Context()); cap(d.records) > 0 {
				t.Errorf("a buffer of %d bytes has survived a garbage collection", cap(d.records))
			}
		})
	}
}

func TestIncompletePartCountsTowardTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		first := partWriter{ctx: ctx, to: openTempDirectory(t), budget: NewBudget(1)}
		second := first
		_, firstErr := first.Write([]byte("state"))
		_, secondErr := second.Write([]byte("state"))
		if firstErr != nil || !errors.Is(secondErr, context.DeadlineExceeded) {
			t.Errorf("got %v, and then %v", firstErr, secondErr)
		}
	})
}

// fullDisk reports that no directory has free space.
type fullDisk struct{ vfs.FS }

func (fullDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{TotalBytes: 1 << 30, UsedBytes: 1 << 30}, nil
}

func TestWrappedDirectoryLeavesTheMembersSpace(t *testing.T) {
	ctx := disk.WithMemberDir(t.Context(), fullDisk{vfs.NewMem()}, "data")
	dir := openTempDirectory(t)
	wrapped := struct{ Store }{dir} // like the store that encrypts
	for _, to := range []Store{dir, wrapped, Below(wrapped, "tenant")} {
		p := partWriter{ctx: ctx, to: to, budget: NewBudget(1), name: name{kind: kindPart, run: 1}}
		_, err := p.Write(make([]byte, partBytes))
		if !disk.IsInsufficient(err) {
			t.Errorf("%T: got %v", to, err)
		}
	}
}
