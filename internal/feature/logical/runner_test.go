package logical

import (
	"context"
	"errors"
	"log/slog"
	"runtime"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/util/level"
)

// TestFeatureLevelWaitsForTheRoot opens a sole member, which could otherwise raise its level alone.
func TestFeatureLevelWaitsForTheRoot(t *testing.T) {
	root := member.Config{Name: "m", FS: vfs.NewMem(), Logger: slog.New(slog.DiscardHandler)}
	var reached uint64
	m := assemble(Config{
		Root: root,
		Open: func(_ context.Context, cfg member.Config, w Wiring) (Member, error) {
			s, err := member.Open(cfg, w.Policies)
			if err != nil {
				return nil, err
			}
			<-s.Ready()
			reached = s.Local.FeatureLevel()
			return nil, errors.Join(errors.New("stopped"), s.Close())
		},
	})
	defer m.Close()
	founders := map[string][]string{"m": {"http://127.0.0.1:1"}}
	e := &Entry{ID: member.ClusterID(founders, "token"), Name: "a"}
	r, cfg := m.newRunner(e), m.resources.memberConfig(e, "data")
	cfg.InitialCluster, cfg.InitialClusterToken = founders, "token"
	r.entry.Store(&stored{Entry: e})
	if err := r.open(cfg); reached != level.Catalog {
		t.Errorf("the feature level is %d (%v)", reached, err)
	}
}

// fillingDisk is full for a number of checks.
type fillingDisk struct {
	vfs.FS
	fullChecks int
}

func (d *fillingDisk) GetDiskUsage(string) (usage vfs.DiskUsage, _ error) {
	usage.TotalBytes = 2 * memberDiskBytes
	if d.fullChecks--; d.fullChecks < 0 {
		usage.AvailBytes = memberDiskBytes
	}
	return usage, nil
}

// An abandoned database stays locked, so the cluster could not run again after an undelete.
func TestFullDiskLeavesADeletedClusterReadyForAnUndelete(t *testing.T) {
	for keep, resumes := range map[time.Duration]bool{DefaultKeep: true, time.Second: false,
		2 * time.Second: false} {
		synctest.Test(t, func(t *testing.T) {
			disk := &fillingDisk{vfs.NewMem(), 100}
			r := &runner{env: env{ctx: t.Context(), log: slog.New(slog.DiscardHandler),
				files: files{fs: disk}}}
			e := (&observation{now: time.Now()}).deletion(&Entry{Phase: active}, keep)
			r.entry.Store(&stored{Entry: e})
			r.progress.Store(new(progress))
			cfg, resumed := member.Config{}, make(chan bool, 1)
			cfg.Store.Fatal = func(error) {
				resumed <- false
				runtime.Goexit()
			}
			r.outlastFullDisk(t.Context(), &cfg)
			go func() {
				cfg.Store.Fatal(syscall.ENOSPC)
				resumed <- disk.fullChecks < 0
			}()
			if got := <-resumed; got != resumes {
				t.Errorf("kept for %v: the database resumes: %t", keep, got)
			}
		})
	}
}
