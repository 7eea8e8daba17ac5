package backfill

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/internal/cli/keycmd/cdc"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/group"
)

// TestAwaitArchiveWhileItProgresses checks that the feed waits for an archive that is catching up
// after a long outage, instead of sending the full state.
func TestAwaitArchiveWhileItProgresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var notes int
		s := &source{Feed: cdc.Feed{ClusterID: "7", Note: func(string, ...any) { notes++ }}}
		h := &archive.History{Group: "7", Bases: make([]archive.Base, 1)}
		c, began := &archive.Catalog{Histories: []*archive.History{h}, Objects: 1}, time.Now()
		poll := func() (*archive.Catalog, error) {
			step := min(uint64(time.Since(began)/(archiveStallTimeout-archiveNoticeDelay)), 100)
			h.Until = archive.Mark{Index: group.Index(step), Label: step}
			return c, nil
		}
		got, err := s.awaitArchive(t.Context(), 100, poll)
		if err != nil || got != c || notes != 1 {
			t.Errorf("%v, %v, and %d notes", got, err, notes)
		}
		began = time.Now().Add(-time.Hour)
		stands := time.Now()
		_, err = s.awaitArchive(t.Context(), 101, poll)
		if took := time.Since(stands); !errors.Is(err, archive.ErrNoSuchState) ||
			took < archiveStallTimeout || took > 2*archiveStallTimeout {
			t.Errorf("stalled archive: %v after %v", err, took)
		}
		h.Group = "8"
		if _, err := s.awaitArchive(t.Context(), 1, poll); !errors.Is(err, archive.ErrNoSuchState) {
			t.Errorf("another cluster's archive: %v", err)
		}
		none := func() (*archive.Catalog, error) { return &archive.Catalog{}, nil }
		if _, err := s.awaitArchive(t.Context(), 1, none); err == nil ||
			errors.Is(err, archive.ErrNoSuchState) {
			t.Errorf("empty archive: %v", err)
		}
	})
}
