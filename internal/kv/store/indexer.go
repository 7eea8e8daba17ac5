package store

import (
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/util/chans"
)

const (
	// summaryLevel is the feature level from which the store writes key summaries; see
	// mvcc.State.Summarize. An older release would prune records without updating them.
	summaryLevel = 2
	// indexPauseFactor is the ratio of the pause after a step to the time that it took. It applies
	// to summaries of existing data, after an upgrade or a restore, and to merges of runs.
	// There is no pause while the work lags behind new writes.
	indexPauseFactor = 4
	maxIndexPause    = 50 * time.Millisecond
)

// indexer writes key summaries and the disk index in the background.
type indexer struct {
	db  *database
	due chan struct{} // wakes run
	// announced is set once the log has mentioned the disk index.
	announced atomic.Bool
}

// trigger wakes the goroutine that writes summaries and the disk index if either is due. In
// deterministic mode, it runs one step directly.
func (s *indexer) trigger(g *generation) {
	switch spill, _ := g.state.SpillDue(); {
	case !spill && !s.isSummaryDue(g):
	case s.db.opts.Deterministic:
		s.step()
	default:
		chans.Signal(s.due)
	}
}

// run writes summaries and the disk index until the store is closed.
func (s *indexer) run() {
	var pause <-chan time.Time
	for wake := s.due; ; {
		select {
		case <-wake:
		case <-pause:
		case <-s.db.stop:
			return
		}
		began := time.Now()
		wrote, lag := s.step()
		if wake, pause = s.due, nil; wrote {
			var wait time.Duration
			if !lag {
				wait = min(indexPauseFactor*time.Since(began), maxIndexPause)
			}
			wake, pause = nil, time.After(wait)
		}
	}
}

func (s *indexer) step() (wrote, lag bool) {
	g := s.db.generation()
	defer s.db.release(g)
	if g.damage.halted.Load() != nil {
		return false, false
	}
	var spilled bool
	var err error
	if s.isSummaryDue(g) {
		wrote, err = g.state.Summarize()
	}
	if err == nil {
		spilled, err = g.state.Spill()
	}
	if err != nil {
		s.db.backgroundFailed(g, err)
		return false, false
	}
	if spilled && !s.announced.Swap(true) {
		s.db.opts.Logger.Info("keeping the key index on disk, because it has outgrown its share "+
			"of memory", "keys", g.state.Keys())
	}
	_, urgent := g.state.SpillDue()
	return wrote || spilled, urgent || wrote && g.state.SummariesLag()
}

// isSummaryDue uses the level of g, because a snapshot may have replaced it since it was acquired.
func (s *indexer) isSummaryDue(g *generation) bool {
	return g.state.SummaryDue() && g.tables().level.load() >= summaryLevel
}
