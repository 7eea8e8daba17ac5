package member

import (
	"context"
	"time"

	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// renamesSegments is replica.Config.RenameSegments.
func (s *Server) renamesSegments() bool {
	return s.Local.FeatureLevel() >= level.SegmentNames
}

// runRenameOldCopies renames the segments in the machine's old copies, which no member opens.
func (s *Server) runRenameOldCopies(ctx context.Context) {
	for !s.renamesSegments() {
		if !wait.For(ctx, time.Second) {
			return
		}
	}
	copies, _ := datadir.OldCopies(s.cfg.FS, s.cfg.DataDir, s.cfg.LogDir, nil)
	for _, path := range copies {
		if err := datadir.RenameClosedLogs(s.cfg.FS, path); err != nil {
			s.cfg.Logger.Warn("failed to rename the Raft log segments of an old copy; exclude "+
				"them from any cleanup of *.log files", "path", path, "error", err)
		}
	}
}
