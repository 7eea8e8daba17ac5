package logical

import (
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/cluster/health"
)

// The machine restarts before each entry. The retention is one hour.
func TestPurgeErasesDataOnlyAfterTheLocalRetention(t *testing.T) {
	for delay, erases := range map[time.Duration]bool{time.Minute: false, time.Hour: true} {
		synctest.Test(t, func(t *testing.T) {
			c := &catalog{published: func(*view) {}}
			c.files, c.log = files{vfs.NewMem(), "clusters"}, slog.New(slog.DiscardHandler)
			e := placed(active, "a")
			e.ID, e.Keep = 2, time.Hour
			err := c.files.fs.MkdirAll(c.files.dataDir(e, 1), 0o700)
			for _, p := range []phase{active, deleted, purged, purged} {
				e.Version++
				err = errors.Join(err, c.load(), c.takeLocked(e.ID, encode(e.in(p))))
				time.Sleep(delay)
			}
			if s := c.stored[e.ID]; err != nil || s.Phase != purged || s.erase != erases {
				t.Errorf("after %v: %s, erase is %t (%v)", delay, s.Phase, s.erase, err)
			}
		})
	}
}

func TestDeletedClusterRunsUntilItsCopiesAreComplete(t *testing.T) {
	for _, c := range []struct {
		machines, states, drained string
		running, wantRun          bool
	}{
		{"abc", "files files files none", "", false, false},
		{"abc", "files files down none", "", false, false},
		{"abc", "files files empty", "", false, true},
		{"abc", "files empty empty", "", false, false},
		{"abc", "files files files none", "c", false, true},
		{"abc", "files files files", "c", false, false},
		{"a>abc", "files empty empty", "", false, true},
		{"a>b", "files files", "", false, true},
		{"abc", "up* up* up", "", true, true},
		{"abc", "up* up* up*", "", true, false},
	} {
		e := placed(deleted, c.machines)
		if c.running {
			e.CopyingSince = stepTime
		}
		o := observationOf(e, c.states)
		o.drained = letters(c.drained)
		// A run counts as a move, which keeps its machines in the root.
		next, _ := o.startCopying(e)
		if (next != nil) != c.wantRun || next != nil && next.MovingFrom == nil {
			t.Errorf("%+v: got %s", c, encode(next))
		}
	}
}

func TestDeletedClusterReportsMissingCopies(t *testing.T) {
	for _, c := range []struct {
		machines, states string
		want             health.Code // of the last machine
	}{
		{"abc", "files files files", ""},
		{"abc", "files files empty", health.CatchingUp},
		{"abc>abc", "files files files", health.CatchingUp},
		{"abc", "files files failing", health.CopyFailing},
		{"abc", "down empty empty", health.DeletedCopyMissing},
	} {
		e, got := placed(deleted, c.machines), health.Code("")
		for _, m := range observationOf(e, c.states).keptFacts(e).Members {
			if m.Name == "c" && len(m.Observed) > 0 {
				got = m.Observed[0].Code
			}
		}
		if got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
