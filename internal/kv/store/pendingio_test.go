package store

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/replica/group"
)

// TestHangingFlush checks that the store reports a flush that hangs in any of its operations, and
// keeps the caller of ApplyQuick from waiting for it.
func TestHangingFlush(t *testing.T) {
	for _, kind := range []simdisk.OpKind{simdisk.OpCreate, simdisk.OpWrite, simdisk.OpSync} {
		synctest.Test(t, func(t *testing.T) {
			fs := simdisk.New(simdisk.Options{})
			opts := testOptions(fs)
			opts.Deterministic, opts.Now = false, time.Now
			s := mustCreate(t, opts)
			defer mustClose(t, s)
			check := func(wantPending time.Duration, wantQuick bool) {
				t.Helper()
				<-time.After(time.Minute)
				pending := s.PendingIO().Round(time.Second)
				pos := s.Position()
				pos.Index++
				quick, err := s.ApplyQuick([]group.Entry{{Index: pos.Index, Term: pos.Term}}, pos)
				if pending != wantPending || quick != wantQuick || err != nil {
					t.Errorf("%v: pending for %v, inline: %t, %v", kind, pending, quick, err)
				}
			}
			apply(t, s, put("k", "v"))
			check(0, true)

			resume, flushed := make(chan struct{}), make(chan error)
			fs.SetHook(func(op simdisk.Op) error {
				if op.Kind == kind && strings.HasSuffix(op.Path, ".sst") {
					<-resume
				}
				return nil
			})
			go func() { flushed <- s.Flush() }()
			check(time.Minute, false)

			close(resume)
			if err := <-flushed; err != nil {
				t.Fatal(err)
			}
			check(0, true)
		})
	}
}

func TestPendingIOKeepsTheOldestOperations(t *testing.T) {
	now := time.Now()
	p := pendingIO{epoch: now, now: func() time.Time { return now }}
	var slots []int
	for range maxTimedOperations + 1 {
		slots = append(slots, p.begin())
		now = now.Add(time.Second)
	}
	for i, slot := range slots {
		want := time.Duration(len(slots)-i) * time.Second
		if i == maxTimedOperations {
			want = 0
		}
		if got := p.oldest().Round(time.Second); got != want {
			t.Errorf("after %d operations have ended: %v, want %v", i, got, want)
		}
		p.end(slot)
	}
}
