package logical

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/server/integrity"
	"github.com/kvorum/kvorum/internal/storage/datadir"
)

// scrubber verifies the files of a deleted cluster, which has no running member to do that. A
// corrupt copy counts as missing, and is rebuilt.
type scrubber struct {
	env
	// corrupt is the result of the last scrub, until a member is opened.
	corrupt atomic.Bool

	// These belong to runner.run. cancel is nil unless the scrubber is started.
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// start begins the periodic scrubs, unless they have begun or there is no copy.
func (s *scrubber) start(ctx context.Context, e *Entry) {
	if s.cancel != nil || !s.files.hasCopy(e) {
		return
	}
	ctx, s.cancel = context.WithCancel(ctx)
	s.running.Go(func() {
		integrity.Schedule(ctx, s.cfg.Root.Tuning.CorruptCheckTime,
			func(context.Context) error { return s.scrub(ctx, e) })
	})
}

func (s *scrubber) scrub(ctx context.Context, e *Entry) error {
	dir, err := s.files.memberDir(e)
	if dir != "" {
		err = integrity.ScrubStopped(ctx, s.files.fs, dir)
	}
	switch {
	case ctx.Err() != nil:
	case err == nil:
		s.corrupt.Store(false)
	case !errors.Is(err, store.ErrDamaged) && !datadir.IsLogLost(err):
		s.log.Warn("scrub failed; retrying", "error", err)
	case !s.corrupt.Swap(true):
		s.log.Error("found corruption in the copy of a deleted logical cluster", "error", err)
	}
	return err
}

// stop returns once no file is being read.
func (s *scrubber) stop() {
	if s.cancel != nil {
		s.cancel()
		s.running.Wait()
		s.cancel = nil
	}
}

// hasCopy reports whether the machine has a usable copy of a deleted cluster.
func (r *runner) hasCopy(e *Entry) bool { return !r.scrubber.corrupt.Load() && r.files.hasCopy(e) }
