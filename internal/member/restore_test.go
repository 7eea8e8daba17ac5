package member

import (
	"context"
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/replica/archive"
)

type archiveResult struct {
	*restore.Store
	*archive.Restored
}

func runRestore(ctx context.Context, cfg Config, j *restore.Job) (*restore.Store, error) {
	member, err := RestoreTarget(cfg)
	if err != nil {
		return nil, err
	}
	j.Plan = restore.NewPlan()
	return j.Plan.Stores[0], member.Create(ctx, j)
}

func restoreArchive(
	ctx context.Context, cfg Config, from archive.Store, p archive.Point, keep bool,
) (archiveResult, error) {
	source := &restore.Archive{Store: from, Point: p}
	done, err := runRestore(ctx, cfg,
		&restore.Job{Source: source, Revisions: restore.Revisions{Exact: keep}})
	return archiveResult{done, source.Restored}, err
}

func importSnapshot(cfg Config, from savedSnapshot, bump int64) (*restore.Store, error) {
	return runRestore(context.Background(), cfg,
		&restore.Job{Source: from.file, Revisions: restore.Revisions{Exact: true, Bump: bump}})
}

// TestInterruptedImport cancels an import into a new and into an existing directory.
func TestInterruptedImport(t *testing.T) {
	s, _ := newTestServer(t)
	s.mustPut(t, "a", "b")
	snap := snapshotOf(t, s)
	for _, existing := range []string{"other", "data"} {
		cfg := importConfig(vfs.NewMem())
		if err := cfg.FS.MkdirAll(existing, 0o700); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		snap.file.Show = func(string, ...any) { cancel() }
		_, err := runRestore(ctx, cfg, &restore.Job{Source: snap.file})
		if !errors.Is(err, context.Canceled) {
			t.Fatalf("%s: the import returned %v", existing, err)
		}
		if _, err := Open(cfg); !errors.Is(err, datadir.ErrForeign) {
			t.Fatalf("%s: the member's start returned %v", existing, err)
		}
		if _, err := importSnapshot(cfg, snap, 0); err != nil {
			t.Fatal(err)
		}
		if keys := openReady(t, cfg).store.Keys(); keys != 1 {
			t.Errorf("%s: %d keys after the second import", existing, keys)
		}
	}
}

func TestRestoreOfALogicalClusterLeavesMemoryForTheOtherMembers(t *testing.T) {
	cfg := importConfig(vfs.NewMem())
	cfg.MemoryBudgetBytes, cfg.Logical = 80<<20, new(Logical)
	opts := cfg.RestoreOptions()
	taken := opts.IndexBytes + opts.IndexBuildBytes
	if usable := cfg.MemoryLimits().UsableBytes; taken <= 0 || taken > usable/4 {
		t.Errorf("the restore may take %d of %d bytes", taken, usable)
	}
}
