package store

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/replica/group"
)

func TestRecheckKeepsScrubbedCorruptionAfterAReadErrorHasPassed(t *testing.T) {
	fs := simdisk.New(simdisk.Options{})
	s := withVersions(t, tolerantOptions(fs), level.Summaries)
	defer mustClose(t, s)
	transfer(t, s, s) // empties the caches
	mustApply(t, s, put("e", markedValue("in-another-table")))
	mustFlush(t, s)

	flipIn(t, fs, "in-another-table")
	mismatch := s.Scrub(nil)
	if !errors.Is(mismatch, ErrDamaged) {
		t.Fatalf("the scrub returned %v", mismatch)
	}

	intactTable, _ := fileWith(t, fs, "b-current")
	fs.SetHook(func(op simdisk.Op) error {
		if op.Kind == simdisk.OpRead && strings.HasSuffix(op.Path, intactTable) {
			return simdisk.ErrInput
		}
		return nil
	})
	if _, err := s.Previous([]byte("b"), 0); !errors.Is(err, simdisk.ErrInput) {
		t.Fatalf("the read returned %v", err)
	}
	fs.SetHook(nil)

	err := s.Recheck(func(group.Position, io.Reader) error {
		t.Error("the key index is rebuilt although it is intact")
		return nil
	})
	if !errors.Is(err, mismatch) {
		t.Errorf("Recheck returned %v, expected %v", err, mismatch)
	}
	if got := s.Damage(); got != (Damage{Err: mismatch}) {
		t.Errorf("the damage is %+v, expected only %v", got, mismatch)
	}
}
