package cdc

import (
	"cmp"
	"context"
	"os"
	"slices"

	"github.com/spf13/pflag"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/util/flagcheck"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// archiveKeyVariable is the environment variable for --archive-key. Members use the same one.
const archiveKeyVariable = "KVORUM_ARCHIVE_KEY"

// Archive supplies the changes that the cluster has compacted. Its implementation needs the storage
// engine, so only kvorum has one.
type Archive interface {
	// CheckKey returns an error only if the archive needs another key.
	CheckKey(ctx context.Context) error
	// Emit passes changes to feed, from feed.Next to at least the compaction revision, and retries
	// transient read errors indefinitely. It returns false if the changes are missing or corrupt,
	// because a retry would not help. An error requires action by the user.
	Emit(ctx context.Context, feed Feed, compacted int64) (bool, error)
}

// Feed receives the changes from an Archive.
type Feed struct {
	// ClusterID is in hexadecimal.
	ClusterID string
	// Next returns the first revision that has not been emitted, and SkipTo raises it.
	Next   func() int64
	SkipTo func(next int64)
	// State emits the full state that read returns, and Events the changes of whole revisions.
	State  func(ctx context.Context, read RangeFunc) error
	Events func(ctx context.Context, events []*mvccpb.Event) error
	// Note prints a message, and Show updates the progress line.
	Note, Show func(format string, args ...any)
}

// RangeFunc reads keys.
type RangeFunc = func(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error)

// addArchive registers the flags that OpenArchive serves.
func (f *Flags) addArchive(flags *pflag.FlagSet) {
	flags.StringVar(&f.Archive, "archive", "",
		"location of the cluster's archive (the members' --archive), from which compacted "+
			"changes are read")
	flags.StringVar(&f.ArchiveKey, "archive-key", "",
		"file that contains the key of an encrypted archive (default $"+archiveKeyVariable+")")
	flagcheck.MarkPath(flags, "archive", "archive-key")
}

// openArchive opens the archive specified by the flags. It returns nil if there is none.
func (f *Flags) openArchive() (Archive, error) {
	if f.Archive == "" {
		if f.ArchiveKey != "" {
			return nil, usage.Errorf("--archive-key requires --archive")
		}
		return nil, nil
	}
	from, err := f.OpenArchive(f.Archive, cmp.Or(f.ArchiveKey, os.Getenv(archiveKeyVariable)))
	if err != nil {
		return nil, usage.Errorf("--archive: %w", err)
	}
	return from, nil
}

func (s *source) feed() Feed {
	return Feed{
		ClusterID: s.clusterID(), Note: s.note, Show: s.show,
		Next:   func() int64 { return s.next },
		SkipTo: func(next int64) { s.next = max(s.next, next) },
		State:  s.emitArchivedState, Events: s.emitArchivedEvents,
	}
}

func (s *source) emitArchivedState(ctx context.Context, read RangeFunc) error {
	return s.emitStateFrom(ctx, compactedReason,
		func(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
			resp, err := read(ctx, r)
			if err == nil {
				resp.Header.ClusterId = s.cluster
			}
			return resp, err
		})
}

func (s *source) emitArchivedEvents(ctx context.Context, events []*mvccpb.Event) error {
	upTo := events[len(events)-1].Kv.ModRevision
	events = slices.DeleteFunc(events,
		func(e *mvccpb.Event) bool { return !s.inRange(e.Kv.Key) })
	if len(events) > 0 {
		return s.emitEvents(ctx, events)
	}
	s.next = upTo + 1
	return s.emitProgress(ctx, upTo)
}
