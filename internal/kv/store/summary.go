package store

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/util/durable"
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
	// verifyFile exists from the detection of corruption until Open has read the whole database
	// without finding any. Otherwise, Open would skip the corrupt value, and the member would start
	// and fail again and again.
	verifyFile = "VERIFY"
)

// triggerSummary wakes the goroutine that writes summaries and the disk index if either is due. In
// deterministic mode, it runs one step directly.
func (s *Store) triggerSummary(g *generation) {
	switch spill, _ := g.state.SpillDue(); {
	case s.level.Load() < summaryLevel || !spill && !g.state.SummaryDue():
	case s.opts.Deterministic:
		if _, _, err := s.writeSummary(); err != nil {
			s.opts.Fatal(err)
		}
	default:
		select {
		case s.summarize <- struct{}{}:
		default:
		}
	}
}

// runSummaries writes summaries and the disk index until the store is closed.
func (s *Store) runSummaries() {
	var pause <-chan time.Time
	for wake := s.summarize; ; {
		select {
		case <-wake:
		case <-pause:
		case <-s.stop:
			return
		}
		began := time.Now()
		wrote, lag, err := s.writeSummary()
		if err != nil {
			s.opts.Fatal(err)
			return
		}
		if wake, pause = s.summarize, nil; wrote {
			var wait time.Duration
			if !lag {
				wait = min(summaryPauseFactor*time.Since(began), maxSummaryPause)
			}
			wake, pause = nil, time.After(wait)
		}
	}
}

func (s *Store) writeSummary() (wrote, lag bool, err error) {
	g := s.generation()
	defer s.release(g)
	// A snapshot may have replaced the database since the trigger. The level is read second, so it
	// belongs to g unless g is already obsolete.
	if s.level.Load() < summaryLevel {
		return false, false, nil
	}
	if g.state.SummaryDue() {
		if wrote, err = g.state.Summarize(); err != nil {
			return false, false, err
		}
	}
	spilled, err := g.state.Spill()
	_, urgent := g.state.SpillDue()
	return wrote || spilled, urgent || g.state.SummariesLag(), err
}

// fatal is Options.Fatal for an open database. After corruption, it first creates verifyFile.
func (s *Store) fatal(err error) {
	if errors.Is(err, ErrDamaged) && s.level.Load() >= summaryLevel {
		s.markCorrupt.Do(func() {
			path := s.opts.join(verifyFile)
			if err := durable.Replace(s.opts.FS, path, strings.NewReader("")); err != nil {
				s.opts.Logger.Warn("failed to schedule a check of the database for the next start",
					"error", err)
			}
		})
	}
	s.opts.Fatal(err)
}

// verified removes verifyFile.
func (o Options) verified() error {
	if err := o.FS.Remove(o.join(verifyFile)); err != nil {
		return fmt.Errorf("failed to record that the database is intact: %w", err)
	}
	return nil
}
