package archiver

import (
	"context"
	"slices"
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

type unreachable struct{ archive.Store }

func (unreachable) String() string { return "/mnt" }

func (unreachable) Read(context.Context, string) ([]byte, error) {
	return nil, context.DeadlineExceeded
}
