package host

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/host/internal/storage"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/replica/archive"
)

// RecallEngine is Recall for an Engine. It writes the database at p to dir, which must not exist,
// and closes the engine. Read the result with Engine.Open(dir) or with the database's own tools.
// dir appears only if the restore succeeds, and then belongs to the caller.
//
// To bootstrap a new group from an archive, use Config.RestoreArchive.
func RecallEngine(ctx context.Context, from archive.Store, p archive.Point, e Engine, dir string) (
	*archive.Restored, error,
) {
	into := &engineState{engine: e}
	if err := into.claim(); err != nil {
		return nil, fmt.Errorf("host: %w", err)
	}
	dir = filepath.Clean(dir)
	if _, err := os.Lstat(dir); err == nil {
		return nil, fmt.Errorf("host: recall into %s: %w: choose a new directory", dir, os.ErrExist)
	} else if !diskerr.IsAbsent(err) {
		return nil, fmt.Errorf("host: recall into %s: %w", dir, err)
	}
	if err := disk.MakeDir(vfs.Default, filepath.Dir(dir)); err != nil {
		return nil, err
	}
	return archive.RestoreAround(from, func(from archive.Store) (_ *archive.Restored, err error) {
		work, err := os.MkdirTemp(filepath.Dir(dir), filepath.Base(dir)+".partial-")
		if err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, os.RemoveAll(work)) }()
		state, err := into.open(offlineOptions(vfs.Default, work))
		if err != nil {
			return nil, err
		}
		done, err := replayArchive(state, func(s archive.State) (*archive.Restored, error) {
			return archive.Restore(ctx, from, p, s, nil)
		})
		if err == nil {
			err = state.Flush()
		}
		database := state.(*storage.EngineState).Database()
		if err := errors.Join(err, state.Close()); err != nil {
			return nil, err
		}
		return done, disk.Rename(vfs.Default, database, dir)
	})
}
