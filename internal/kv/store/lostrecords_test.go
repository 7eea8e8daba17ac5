package store

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/testutil/simdisk"
)

// storeWithLostRecords returns a flushed store that has silently lost 70 of its 283 keys.
func storeWithLostRecords(t *testing.T) *Store {
	s := mustCreate(t, testOptions(vfs.NewMem()))
	for i := range 283 {
		mustApply(t, s, put(fmt.Sprint("key", i), "value"))
	}
	_, from := mvcc.RecordsUpTo(100)
	_, to := mvcc.RecordsUpTo(170)
	if err := s.current.db.DeleteRange(from, to); err != nil {
		t.Fatal(err)
	}
	mustFlush(t, s)
	return s
}

func TestOpenNoticesLostRecords(t *testing.T) {
	s := storeWithLostRecords(t)
	mustClose(t, s)
	// The first start with little memory leaves a disk index, which the second one resumes.
	for _, indexBytes := range []int64{0, 8 << 10, 8 << 10, 0} {
		opts := s.opts
		opts.IndexBytes = indexBytes
		opened, err := Open(opts)
		if !errors.Is(err, ErrDamaged) {
			t.Errorf("with an index of %d bytes: got %v, want corruption", indexBytes, err)
		}
		if err == nil {
			mustClose(t, opened)
		}
	}
}

// TestStageNoticesLostRecords matters because a member cannot back out of Install.
func TestStageNoticesLostRecords(t *testing.T) {
	sender := storeWithLostRecords(t)
	defer mustClose(t, sender)
	pos, stream := viewBytes(t, sender)
	for _, buildBytes := range []int64{0, 8 << 10} {
		opts := testOptions(vfs.NewMem())
		opts.IndexBuildBytes = buildBytes
		s := mustCreate(t, opts)
		err := s.Stage(pos, bytes.NewReader(stream))
		if !errors.Is(err, mvcc.ErrMalformed) || s.Damage().Err != nil {
			t.Errorf("got %v, and the receiver's damage is %v", err, s.Damage().Err)
		}
		mustClose(t, s)
	}
}

func TestSalvageReportsLostRecords(t *testing.T) {
	lost := storeWithLostRecords(t)
	mustClose(t, lost)
	opts := lost.opts
	opts.Dir = "salvaged"
	found, err := Salvage(t.Context(), testDir, opts, nil)
	if err != nil {
		t.Fatal(err)
	}
	s := mustOpen(t, opts)
	defer mustClose(t, s)
	if err := found.Finish(t.Context(), s); err != nil || len(found.Doubtful) != 213 {
		t.Errorf("%d keys are reported as doubtful, want 213: %v", len(found.Doubtful), err)
	}
}

// TestReadErrorsLoseNoRecords fails a table from each of its reads on, during a start and the
// following compactions. An ignored error would make the rest of the table look absent.
func TestReadErrorsLoseNoRecords(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	source := simdisk.New(simdisk.Options{})
	opts := tolerantOptions(source)
	opts.SummaryBytes, opts.BlockCacheBytes = 64<<10, 1
	s := mustCreate(t, opts)
	for round := range 6 {
		var puts []any
		for i := range 100 {
			puts = append(puts, put(fmt.Sprint("key", rng.IntN(300)), strings.Repeat("v", 4*i)))
		}
		mustApply(t, s, puts...)
		if round%2 == 1 {
			mustApply(t, s, compact(s.Revision()-20))
			pruneAndCount(t, s)
		}
		mustFlush(t, s)
	}
	want := s.Keys()
	mustClose(t, s)
	for n, failed := int64(0), true; failed; n++ {
		fs := source.Crash(rng, simdisk.KeepAll)
		var reads atomic.Int64
		var unreadable atomic.Pointer[string]
		fs.SetHook(func(op simdisk.Op) error {
			if op.Kind != simdisk.OpRead || !strings.HasSuffix(op.Path, ".sst") {
				return nil
			}
			if reads.Add(1) == n+1 {
				unreadable.Store(&op.Path)
			}
			if path := unreadable.Load(); path != nil && *path == op.Path {
				return simdisk.ErrInput
			}
			return nil
		})
		opts.FS = fs
		s, err := Open(opts)
		if err == nil {
			err = s.Reclaim(t.Context())
			mustClose(t, s)
		}
		if errors.Is(err, mvcc.ErrLostRecords) {
			t.Fatalf("read %d: %v", n, err)
		}
		failed = unreadable.Load() != nil
		fs.SetHook(nil)
		s, err = Open(opts)
		if err != nil || s.Keys() != want {
			t.Fatalf("after the failure of read %d: %v", n, err)
		}
		mustClose(t, s)
	}
}
