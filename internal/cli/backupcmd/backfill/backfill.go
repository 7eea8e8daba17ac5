package backfill

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/cli/keycmd/cdc"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/archive"
	archiveat "github.com/kvorum/kvorum/replica/archive/place"
)

const (
	// retryDelay and maxBackoff limit the delay after a failed read.
	retryDelay, maxBackoff = 500 * time.Millisecond, 30 * time.Second
	// archiveStallTimeout is how long to wait for an archive that lacks the compacted revisions and
	// makes no progress. Members consider an archive abandoned after the same time.
	archiveStallTimeout = 30 * time.Second
	// archiveNoticeDelay is how long to wait for the archive before printing a notice.
	archiveNoticeDelay = 5 * time.Second
)

// Open opens the archive at a location. keyFile is "" if it is not encrypted.
func Open(location, keyFile string) (cdc.Archive, error) {
	from, err := archiveat.Open(location, keyFile, false)
	return store{from}, err
}

// store implements cdc.Archive.
type store struct{ archive archive.Store }

func (a store) CheckKey(ctx context.Context) error {
	if _, err := archive.Load(ctx, a.archive); errors.Is(err, archive.ErrKey) {
		return err
	}
	return nil
}

// source is the archive during one call of Emit.
type source struct {
	store
	cdc.Feed
}

// errNoTempDir is a permanent local failure that prevents reading the archive.
var errNoTempDir = errors.New("cannot create a temporary directory")

func (a store) Emit(ctx context.Context, feed cdc.Feed, compacted int64) (bool, error) {
	s := source{a, feed}
	missing := false
	backoff := wait.Backoff{Min: retryDelay, Max: maxBackoff}
	for {
		err := s.replayArchive(ctx, compacted)
		switch {
		case err == nil || ctx.Err() != nil:
			return true, nil
		case errors.Is(err, archive.ErrKey), errors.Is(err, errNoTempDir):
			return false, err
		}
		// A missing object may have been merged with others or pruned. Reloading the catalog shows
		// which, so retry once.
		wasMissing := missing
		missing = errors.Is(err, archive.ErrNotExist)
		if errors.Is(err, archive.ErrNoSuchState) || errors.Is(err, archive.ErrDamaged) ||
			missing && wasMissing {
			s.Note("%v", err)
			return false, nil
		}
		pause := backoff.Next()
		s.Note("%v; retrying in %v", err, pause)
		if !wait.For(ctx, pause) {
			return true, nil
		}
	}
}

// replayArchive emits changes from the archive, from s.Next up to the next restore or gap, or else
// up to at least the compaction revision, whose previous values are also gone from the cluster. If
// the archive lacks s.Next, its next base snapshot is emitted first as a full state. Progress made
// before an error is kept.
func (s *source) replayArchive(ctx context.Context, compacted int64) error {
	c, err := s.awaitArchive(ctx, compacted, func() (*archive.Catalog, error) {
		return archive.Load(ctx, s.archive)
	})
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "kvorum-changes-")
	if err != nil {
		if !diskerr.IsTemporary(err) {
			err = fmt.Errorf("%w: %w", errNoTempDir, err)
		}
		return fmt.Errorf("failed to read the archive: %w: set TMPDIR to another directory", err)
	}
	defer os.RemoveAll(dir)
	s.Note("changes from revision %d onward have been compacted; reading them from the archive",
		s.Next())
	past := restore.History{
		Archive: s.archive, Catalog: c, FS: vfs.Default, Dir: filepath.Join(dir, "state"),
		Fatal: func(err error) { // may be called with locks held that are never released
			_ = os.RemoveAll(dir)
			s.Note("%v: free disk space in %s, or set TMPDIR to another directory", err,
				os.TempDir())
			os.Exit(1)
		},
		OnSkipped: func(why string) {
			s.Note("%s; using the previous base snapshot and the log that follows it", why)
		},
		OnSnapshot: func(begin int64, isOldest bool, read restore.RangeFunc) error {
			where := "starts"
			if !isOldest {
				where = "continues after a restore or a gap"
			}
			s.Note("the archive %s at revision %d; sending the full state at that revision, "+
				"followed by all later changes", where, begin)
			return s.State(ctx, read)
		},
	}
	progress := func(done, all int64) {
		s.Show("%s of %s read from the archive", terminal.Size(done), terminal.Size(all))
	}
	next, err := past.Changes(ctx, s.Next(), progress, func(events []*mvccpb.Event) error {
		return s.Events(ctx, events)
	})
	if err == nil {
		s.SkipTo(next)
	}
	return err
}

// awaitArchive polls the archive until it contains the given revision. The archive lags slightly
// behind the cluster, or further after an outage of its storage backend, so the wait continues for
// as long as the archive makes progress.
func (s *source) awaitArchive(
	ctx context.Context, revision int64, load func() (*archive.Catalog, error),
) (*archive.Catalog, error) {
	var until archive.Mark
	began, notified := time.Now(), false
	backoff := wait.Backoff{Min: retryDelay, Max: archiveNoticeDelay}
	for moved := began; ; {
		c, err := load()
		if err != nil {
			return nil, err
		}
		if last := c.Last(); last != nil {
			if last.Group != s.ClusterID {
				return nil, fmt.Errorf("%w: the archive belongs to cluster %s, not to this "+
					"cluster (%s)",
					archive.ErrNoSuchState, last.Group, s.ClusterID)
			}
			if int64(last.Until.Label) >= revision {
				return c, nil
			}
			if last.Until.Index != until.Index {
				until, moved = last.Until, time.Now()
			}
		}
		if c.Objects == 0 {
			return nil, errors.New("the archive is empty: check that its volume is mounted")
		}
		if time.Since(moved) > archiveStallTimeout {
			return nil, fmt.Errorf("%w: the archive ends at revision %d and has not been written "+
				"to for %v",
				archive.ErrNoSuchState, until.Label, archiveStallTimeout)
		}
		if !notified && time.Since(began) > archiveNoticeDelay {
			notified = true
			s.Note("waiting for the archive to catch up: it ends at revision %d, but revision %d "+
				"is required", until.Label,
				revision)
		}
		if !backoff.Wait(ctx) {
			return nil, ctx.Err()
		}
	}
}
