package backup

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/replica/archive"
)

// TestSuccessionSurvivesARestart replaces a single member while the archive is unreachable.
func TestSuccessionSurvivesARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{
			Disk: "new", Home: "/", Scratch: store.Options{FS: vfs.NewMem()},
			Archive: archive.Config{Store: unreachable{}},
		}
		run := func(members ...store.Member) []string {
			list := func() []store.Member { return members }
			a := &Archiver{cfg: cfg, disks: &disks{own: cfg.Disk, members: list}}
			a.disks.history = func() *history.History { return nil }
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			a.runLocationChecks(ctx, a.loadLocation())
			return a.disks.signs()
		}
		run(store.Member{Disk: "old"}, store.Member{})
		if got := run(store.Member{Disk: "new"}); !slices.Equal(got, []string{"new", "old"}) {
			t.Errorf("signs after the restart: %q", got)
		}
		cfg.Disk = "other"
		if got := run(store.Member{Disk: "other"}); len(got) != 1 {
			t.Errorf("signs of a new cluster in the same directory: %q", got)
		}
	})
}

// TestSignsOfANewCluster checks the signs that the first leader writes while the members publish
// their disks, which is a race.
func TestSignsOfANewCluster(t *testing.T) {
	first := history.Epoch{Term: 2, First: 2, Last: 2, ID: 7}
	h := &history.History{Epochs: []history.Epoch{first}, Committed: first.Last}
	for published, want := range map[string]string{
		",":       "a installation-7",
		",,":      "a installation-7",
		"a,,":     "a installation-7",
		"a,b,,,":  "a b installation-7",
		"a,b,c":   "a b c installation-7",
		",b,":     "a b installation-7",
		"a,b,":    "a b installation-7",
		"a,b,c,,": "a b c installation-7",
	} {
		var members []store.Member
		for disk := range strings.SplitSeq(published, ",") {
			members = append(members, store.Member{Disk: disk})
		}
		d := &disks{
			own: "a", members: func() []store.Member { return members },
			history: func() *history.History { return h },
		}
		if got := strings.Join(d.signs(), " "); got != want {
			t.Errorf("disks %q: got the signs %q, want %q", published, got, want)
		}
	}
}

type unreachable struct{ archive.Store }

func (unreachable) String() string { return "/mnt" }

func (unreachable) Read(context.Context, string) ([]byte, error) {
	return nil, context.DeadlineExceeded
}
