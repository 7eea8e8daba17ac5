package integrity

import (
	"context"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// logPaceBytes is how much of a closed Raft log is read between two pauses.
const logPaceBytes = 1 << 20

// stoppedScrub holds a token during ScrubStopped, whose memory no budget covers.
var stoppedScrub = make(chan struct{}, 1)

// ScrubStopped is like Monitor.Scrub for the data directory of a member that does not run.
func ScrubStopped(ctx context.Context, fs vfs.FS, dir string) error {
	select {
	case stoppedScrub <- struct{}{}:
		defer func() { <-stoppedScrub }()
	case <-ctx.Done():
		return ctx.Err()
	}
	scrubs.Add(1)
	defer scrubs.Add(-1)
	p, log, readBytes := &pacer{ctx: ctx, resumed: time.Now()}, datadir.LogPath(fs, dir), int64(0)
	err := raftlog.Inspect(fs, log, func(r raftlog.Record) error {
		if readBytes += r.Bytes; readBytes-p.readBytes < logPaceBytes {
			return nil
		}
		return p.pace(int(readBytes - p.readBytes))
	})
	if err != nil {
		return err
	}
	return store.ScrubClosed(store.Options{
		FS: fs, Dir: datadir.StatePath(fs, dir),
		LogTruncated: func() group.Index { return raftlog.LastTruncated(fs, log) },
	}, p.pace)
}
