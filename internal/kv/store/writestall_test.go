package store

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/replica/group"
)

// TestWriteStallEnds holds up compactions with a slow read until L0 is full. The stall must end
// whether that read succeeds or fails.
func TestWriteStallEnds(t *testing.T) {
	for _, readErr := range []error{nil, simdisk.ErrInput} {
		fs := simdisk.New(simdisk.Options{})
		opts := tolerantOptions(fs)
		opts.Deterministic, opts.MemTableBytes = false, 256<<10
		opts.Sleep = func(time.Duration) { <-time.After(time.Microsecond) }
		s := mustCreate(t, opts)
		slow, resume := context.WithCancel(t.Context())
		defer resume()
		fs.SetHook(func(op simdisk.Op) error {
			if op.Kind != simdisk.OpRead {
				return nil
			}
			<-slow.Done()
			return readErr
		})
		var err error
		for i := 0; i < 2*maxSublevels && err == nil; i++ {
			err = errors.Join(s.Apply([]group.Entry{{}}, testPosition), s.Flush())
			depth := pebbledb.Unwrap(s.current.db).Metrics().Levels[0].Sublevels
			if depth > maxSublevels {
				t.Fatalf("L0 has %d sublevels", depth)
			} else if depth == maxSublevels {
				time.AfterFunc(10*time.Millisecond, resume) // preferably during the next Apply
			}
		}
		if !errors.Is(err, readErr) || !errors.Is(s.Failure(), readErr) {
			t.Errorf("Apply returned %v with failure %v, want %v", err, s.Failure(), readErr)
		}
		mustClose(t, s)
	}
}

func TestWriteStallCountsTheTablesFromBeforeARestart(t *testing.T) {
	const before = 10
	fs := simdisk.New(simdisk.Options{})
	opts := tolerantOptions(fs)
	opts.Deterministic, opts.MemTableBytes = true, 256<<10 // without compactions
	write := func(s *Store, flushes int) {
		for range flushes {
			if err := errors.Join(s.Apply([]group.Entry{{}}, testPosition), s.Flush()); err != nil {
				t.Fatal(err)
			}
		}
	}
	s := mustCreate(t, opts)
	write(s, before)
	mustClose(t, s)

	s = mustOpen(t, opts)
	defer mustClose(t, s)
	stall := &s.current.monitor.stall
	stall.compactionEnded = make(chan struct{}, 1)
	write(s, 1)
	if stall.checkAt == 0 || stall.checkAt > maxSublevels-before {
		t.Errorf("the next check of the depth is after %d flushes", stall.checkAt)
	}
}
