package store

import (
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// indexPauseFactor is the ratio of the pause after a step to the time that it took. It applies
	// to summaries of existing data, after an upgrade or a restore, and to merges of runs.
	// There is no pause while the work lags behind new writes.
	indexPauseFactor = 4
	// maxIndexPause limits that pause, so that one slow step does not delay the next for long.
	maxIndexPause = 50 * time.Millisecond
	// spaceRetryInterval is the interval at which work that lacks disk space is retried.
	spaceRetryInterval = 5 * time.Second
)

// indexer writes key summaries and the disk index in the background.
type indexer struct {
	db  *database
	due chan struct{} // wakes run
	// announced is set once the log has mentioned the disk index.
	announced atomic.Bool
	// waiting is set while run has a retry scheduled for work that lacks disk space.
	waiting atomic.Bool
	warned  bool // about a lack of disk space; belongs to run
}

// trigger wakes the goroutine that writes summaries and the disk index if either is due. In
// deterministic mode, it runs one step directly.
func (ix *indexer) trigger(g *generation) {
	if ix.db.opts.Deterministic {
		g.state.RetrySpill() // there is no timer that would retry work that lacked disk space
	}
	spillDue := g.state.SpillDue() != mvcc.NotDue
	// If another goroutine has been denied disk space, run must wake up to schedule the retry.
	hasNewDenial := !ix.waiting.Load() && g.state.SpillDenial() != nil
	isDue := spillDue || hasNewDenial || ix.isSummaryDue(g)
	switch {
	case !isDue:
		// Every batch calls trigger, and most must not cost a wakeup.
	case ix.db.opts.Deterministic:
		ix.step()
	default:
		wait.Signal(ix.due)
	}
}

// run writes summaries and the disk index until the store is closed.
func (ix *indexer) run() {
	// Either wake or pause is set. During a pause, the signals of new writes must not end it.
	wake := ix.due
	var pause <-chan time.Time
	var spaceTimer <-chan time.Time // set while work waits for disk space
	for {
		select {
		case <-wake: // new work is due
		case <-pause: // the earlier work continues
		case <-spaceTimer:
			spaceTimer = nil
			ix.retry()
		case <-ix.db.stop:
			return
		}
		began := time.Now()
		progress := ix.step()
		if progress == indexIdle {
			wake = ix.due
			pause = nil
		} else {
			wake = nil
			pause = time.After(progress.pauseAfter(time.Since(began)))
		}
		// One timer is enough. A new one after each step could postpone the retry forever.
		if spaceTimer != nil {
			continue
		}
		denial := ix.spillDenial()
		ix.waiting.Store(denial != nil)
		ix.logDenial(denial, progress)
		if denial != nil {
			spaceTimer = time.After(spaceRetryInterval)
		}
	}
}

// indexProgress is the result of one step of the indexer.
type indexProgress int

const (
	indexIdle    indexProgress = iota // nothing was due, or the background work has halted
	indexWorked                       // more work may be due
	indexLagging                      // the work falls behind the writes
)

// pauseAfter returns the pause after a step that has done some work.
func (p indexProgress) pauseAfter(took time.Duration) time.Duration {
	if p == indexLagging {
		return 0
	}
	return min(indexPauseFactor*took, maxIndexPause)
}

// retry makes the work that has lacked disk space due again.
func (ix *indexer) retry() {
	g := ix.db.acquire()
	defer ix.db.release(g)
	g.state.RetrySpill()
}

// spillDenial returns the lack of disk space for which the disk index waits, or nil.
func (ix *indexer) spillDenial() error {
	g := ix.db.acquire()
	defer ix.db.release(g)
	return g.state.SpillDenial()
}

// logDenial logs once when the disk index begins to wait for disk space, and once when it stops.
func (ix *indexer) logDenial(denial error, progress indexProgress) {
	if denial != nil && !ix.warned {
		ix.warned = true
		ix.db.opts.Logger.Warn("postponed writing the key index to disk, so it may use more "+
			"memory; free up disk space", "error", denial)
	}
	// Work that is still in progress may yet be denied again.
	hasRecovered := denial == nil && progress == indexIdle
	if hasRecovered && ix.warned {
		ix.warned = false
		ix.db.opts.Logger.Info("the key index no longer waits for disk space")
	}
}

// step writes at most one summary, and takes one step of the work on the disk index.
func (ix *indexer) step() indexProgress {
	g := ix.db.acquire()
	defer ix.db.release(g)
	if g.damage.halted.Load() != nil {
		return indexIdle
	}
	summarized, err := ix.summarize(g)
	if err != nil {
		ix.db.backgroundFailed(g, err)
		return indexIdle
	}
	spilled, err := g.state.Spill()
	if err != nil {
		ix.db.backgroundFailed(g, err)
		return indexIdle
	}
	if spilled && g.state.UsesDiskIndex() {
		ix.announceDiskIndex(g)
	}
	isSpillUrgent := g.state.SpillDue() == mvcc.Urgent
	switch {
	case !summarized && !spilled:
		return indexIdle
	case isSpillUrgent:
		// Apply would otherwise have to share the work; see mvcc.State.KeepUp.
		return indexLagging
	case summarized && g.state.SummariesLag():
		// A restart has to read every record that no summary covers.
		return indexLagging
	}
	return indexWorked
}

func (ix *indexer) summarize(g *generation) (wrote bool, err error) {
	if !ix.isSummaryDue(g) {
		return false, nil
	}
	return g.state.Summarize()
}

// announceDiskIndex logs the use of the disk index, once for each start.
func (ix *indexer) announceDiskIndex(g *generation) {
	wasAnnounced := ix.announced.Swap(true)
	if !wasAnnounced {
		ix.db.opts.Logger.Info("keeping the key index on disk, because it has outgrown its share "+
			"of memory", "keys", g.state.Keys())
	}
}

// isSummaryDue reports whether g needs a summary and may have one. It uses the feature level of g
// rather than the store's, because a snapshot may have replaced g since it was acquired.
func (ix *indexer) isSummaryDue(g *generation) bool {
	return g.state.SummaryDue() && g.tables().level.load() >= level.Summaries
}
