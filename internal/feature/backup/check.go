package backup

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/archive"
)

const (
	// firstBackupWait is how long Check waits for the first backup of a cluster that has just
	// started, and firstBackupInterval is how often it looks for that.
	firstBackupWait     = 5 * time.Second
	firstBackupInterval = 200 * time.Millisecond
)

// Check tests now whether this member finds the cluster's backup, and could continue it as the
// leader. The periodic checks tolerate an empty location for a minute, so they miss a share that is
// not mounted on a new machine. Check returns nil if Status already reports a problem.
func (a *Archiver) Check(ctx context.Context) error {
	if s := a.Status(); s == nil || s.Problem != "" {
		return nil
	}
	if check := a.cfg.Archive.CheckStore; check != nil {
		if err := check(); err != nil {
			return err
		}
	}
	// The write comes first, because it also refreshes an NFS client's cache of the directory.
	if dir := a.cfg.Archive.Store.String(); filepath.IsAbs(dir) {
		if err := datadir.CheckCreate(a.cfg.Scratch.FS, dir); err != nil {
			return err
		}
	}
	waiting, cancel := context.WithTimeout(ctx, firstBackupWait)
	defer cancel()
	err := a.findBackup(ctx)
	for err != nil && wait.For(waiting, firstBackupInterval) {
		err = a.findBackup(ctx)
	}
	return err
}

func (a *Archiver) findBackup(ctx context.Context) error {
	store := a.cfg.Archive.Store
	found, err := archive.ReadOrigin(ctx, store)
	if err != nil {
		return fmt.Errorf("failed to read %s: %w", store, err)
	}
	var seen location
	if a.cfg.Home != "" {
		seen = readLocation(a.cfg.Scratch.FS, a.cfg.Home, a.cfg.Disk)
		seen = seen.followReturn(ctx, store, found)
	}
	if problem := seen.problem(store.String(), found, maxEmptyChecks+1); problem != "" {
		return errors.New(problem)
	}
	leads := a.cfg.Group.Leadership().Leader == a.cfg.Group.Self
	if leads && a.Recorder.Status().Base.Index == 0 {
		return errors.New("there is no base snapshot yet: wait for the first one, and check again")
	}
	return nil
}
