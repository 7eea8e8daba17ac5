package store

import (
	"time"

	"github.com/kvorum/kvorum/internal/util/chans"
)

const (
	// summaryLevel is the feature level from which the store writes key summaries and the disk
	// index; see mvcc.State.Summarize and Spill. An older release would prune records without
	// updating either.
	summaryLevel = 2
	// summaryPauseFactor is the ratio of the pause after writing a summary to the time that it
	// took. It applies to existing data, after an upgrade or a restore. There is no pause while
	// summaries lag behind new writes, which would have to be read from disk later.
	summaryPauseFactor = 4
	maxSummaryPause    = 50 * time.Millisecond
)

// summarizer writes key summaries and the disk index in the background.
type summarizer struct {
	db  *database
	due chan struct{} // wakes run
}

// trigger wakes the goroutine that writes summaries and the disk index if either is due. In
// deterministic mode, it runs one step directly.
func (s *summarizer) trigger(g *generation) {
	switch spill, _ := g.state.SpillDue(); {
	case s.db.level.Load() < summaryLevel || !spill && !g.state.SummaryDue():
	case s.db.opts.Deterministic:
		s.step()
	default:
		chans.Signal(s.due)
	}
}

// run writes summaries and the disk index until the store is closed.
func (s *summarizer) run() {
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
				wait = min(summaryPauseFactor*time.Since(began), maxSummaryPause)
			}
			wake, pause = nil, time.After(wait)
		}
	}
}

func (s *summarizer) step() (wrote, lag bool) {
	g := s.db.generation()
	defer s.db.release(g)
	// A snapshot may have replaced the database since the trigger. The level is read second, so it
	// belongs to g unless g is already obsolete.
	if s.db.level.Load() < summaryLevel || g.damage.halted.Load() != nil {
		return false, false
	}
	var spilled bool
	var err error
	if g.state.SummaryDue() {
		wrote, err = g.state.Summarize()
	}
	if err == nil {
		spilled, err = g.state.Spill()
	}
	if err != nil {
		s.db.backgroundFailed(g, err)
		return false, false
	}
	_, urgent := g.state.SpillDue()
	return wrote || spilled, urgent || g.state.SummariesLag()
}
