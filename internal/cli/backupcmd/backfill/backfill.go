package cdc

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/archive"
	archiveat "github.com/kvorum/kvorum/replica/archive/place"
)

const (
	// archiveKeyVariable is the environment variable for --archive-key. Members use the same one.
	archiveKeyVariable = "KVORUM_ARCHIVE_KEY"
	// archiveStallTimeout is how long to wait for an archive that lacks the compacted revisions and
	// makes no progress. Members consider an archive abandoned after the same time.
	archiveStallTimeout = 30 * time.Second
	// archiveNoticeDelay is how long to wait for the archive before printing a notice.
	archiveNoticeDelay = 5 * time.Second
)

// openArchive opens the archive specified by the flags. It returns nil if there is none.
func (f *Flags) openArchive() (archive.Store, error) {
	if f.Archive == "" {
		if f.ArchiveKey != "" {
			return nil, usage.Errorf("--archive-key requires --archive")
		}
		return nil, nil
	}
	key := cmp.Or(f.ArchiveKey, os.Getenv(archiveKeyVariable))
	from, err := archiveat.Open(f.Archive, key, false)
	if err != nil {
		return nil, usage.Errorf("--archive: %w", err)
	}
	return from, nil
}

// errNoTempDir is a permanent local failure that prevents reading the archive.
var errNoTempDir = errors.New("cannot create a temporary directory")

// emitArchived emits compacted changes from the archive, and retries transient read errors
// indefinitely. It returns false if the changes are missing or corrupt, because a retry would not
// help. An error requires action by the user.
func (s *source) emitArchived(ctx context.Context, compacted int64) (bool, error) {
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
			s.note("%v", err)
			return false, nil
		}
		pause := backoff.Next()
		s.note("%v; retrying in %v", err, pause)
		if !wait.For(ctx, pause) {
			return true, nil
		}
	}
}

// replayArchive emits changes from the archive, from s.next up to the next restore or gap, or else
// up to at least the compaction revision, whose previous values are also gone from the cluster. If
// the archive lacks s.next, its next base snapshot is emitted first as a full state. Progress made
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
	s.note("changes from revision %d onward have been compacted; reading them from the archive",
		s.next)
	past := restore.History{
		Archive: s.archive, Catalog: c, FS: vfs.Default, Dir: filepath.Join(dir, "state"),
		Fatal: func(err error) { // may be called with locks held that are never released
			_ = os.RemoveAll(dir)
			s.note("%v: free disk space in %s, or set TMPDIR to another directory", err,
				os.TempDir())
			os.Exit(1)
		},
		OnSkipped: func(why string) {
			s.note("%s; using the previous base snapshot and the log that follows it", why)
		},
		OnSnapshot: func(begin int64, isOldest bool, read restore.RangeFunc) error {
			where := "starts"
			if !isOldest {
				where = "continues after a restore or a gap"
			}
			s.note("the archive %s at revision %d; sending the full state at that revision, "+
				"followed by all later changes", where, begin)
			return s.emitStateFrom(ctx, compactedReason,
				func(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
					resp, err := read(ctx, r)
					if err == nil {
						resp.Header.ClusterId = s.cluster
					}
					return resp, err
				})
		},
	}
	progress := func(done, all int64) {
		s.show("%s of %s read from the archive", terminal.Size(done), terminal.Size(all))
	}
	next, err := past.Changes(ctx, s.next, progress, func(events []*mvccpb.Event) error {
		upTo := events[len(events)-1].Kv.ModRevision
		events = slices.DeleteFunc(events,
			func(e *mvccpb.Event) bool { return !s.inRange(e.Kv.Key) })
		if len(events) > 0 {
			return s.emitEvents(ctx, events)
		}
		s.next = upTo + 1
		return s.emitProgress(ctx, upTo)
	})
	if err == nil {
		s.next = max(s.next, next)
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
			if last.Group != s.clusterID() {
				return nil, fmt.Errorf("%w: the archive belongs to cluster %s, not to this "+
					"cluster (%s)",
					archive.ErrNoSuchState, last.Group, s.clusterID())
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
			s.note("waiting for the archive to catch up: it ends at revision %d, but revision %d "+
				"is required", until.Label,
				revision)
		}
		if !backoff.Wait(ctx) {
			return nil, ctx.Err()
		}
	}
}

// inRange reports whether key is in the watched range.
func (s *source) inRange(key []byte) bool {
	toEnd := len(s.end) == 1 && s.end[0] == 0
	return bytes.Compare(key, s.key) >= 0 && (toEnd || bytes.Compare(key, s.end) < 0)
}
