package console

import (
	"context"
	"io/fs"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/internal/telemetry/diagnostics"
	"github.com/kvorum/kvorum/replica/archive"
)

func TestMomentsOfTheArchive(t *testing.T) {
	at := func(minute int) time.Time { return time.Date(2026, 12, 20, 14, minute, 0, 0, time.UTC) }
	log := func(minute int, revision uint64) archive.Log {
		return archive.Log{Last: archive.Mark{Time: at(minute), Label: revision}}
	}
	old := momentsOf(&archive.History{
		Logs: []archive.Log{log(0, 0), log(1, 5), log(2, 9), log(3, 12)},
	})
	var own diagnostics.Timeline
	own.Record(at(3), 9)
	own.Record(at(4), 14)
	own.Prepend(old)
	own.Prepend(old)
	for minute, want := range []int64{0, 5, 9, 9, 14, 14} {
		if m, _ := own.At(at(minute)); m.Revision != want {
			t.Errorf("the revision at minute %d is %d, want %d", minute, m.Revision, want)
		}
	}
	if m, ok := own.Of(9); !ok || !m.Time.Equal(at(2)) {
		t.Errorf("the time of revision 9 is %v, %v", m, ok)
	}
}

// hungEmptyArchive is a hungArchive that is empty once it recovers.
type hungEmptyArchive struct{ hungArchive }

func (hungEmptyArchive) Read(context.Context, string) ([]byte, error) { return nil, fs.ErrNotExist }

// TestHungArchiveDoesNotBlockMoments checks that requests wait at most backfillWait.
func TestHungArchiveDoesNotBlockMoments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		place := hungEmptyArchive{hungArchive{back: make(chan struct{})}}
		notes := diagnostics.New(nil)
		notes.Timeline.Record(time.Now(), 7)
		h := New(allOf(newFakeMember()), Config{Notes: notes, Archive: place})
		began := time.Now()
		const old = "/console/v1/moments?time=1999-12-31T00:00:00Z"
		for range 2 {
			if got := do(h, "GET", old); !strings.Contains(got, `"moments":[]`) {
				t.Errorf("with a hung archive: %s", got)
			}
		}
		if waited := time.Since(began); waited != 2*backfillWait {
			t.Errorf("two requests took %v", waited)
		}
		if got := do(h, "GET", "/console/v1/moments?time=2000-01-01T00:00:01Z"); !strings.Contains(
			got, `"revision":7`) || time.Since(began) != 2*backfillWait {
			t.Errorf("a time since the member's start: %s after %v", got, time.Since(began))
		}
		close(place.back)
	})
}
