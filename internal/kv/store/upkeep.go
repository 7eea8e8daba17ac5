package store

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// upkeepPause limits the rate of the work of upkeep.run.
	upkeepPause = 200 * time.Millisecond
	// defaultOpenTables is Pebble's default for Options.OpenTables.
	defaultOpenTables = 1000
	// quietTime is how long a store must have had no write before it is flushed.
	quietTime = 5 * time.Second
	// Tables below smallTableBytes make such flushes less frequent, once they are more than
	// freeSmallTables. Early flushes stop at that number, so they never have this effect.
	smallTableBytes = 64 << 10
	freeSmallTables = 64
)

// upkeep copies the metadata, flushes a quiet or small store, and keeps new tables open.
type upkeep struct {
	db              *database
	metadataChanged chan struct{} // signaled when the copy of the metadata is outdated
	written         chan struct{} // signaled after each batch
	earlyFlushDue   chan struct{} // signaled by countBatch
	writtenBytes    int           // since that signal; belongs to the apply goroutine
	// copyingMetadata serializes CopyMetadata, whose calls share a temporary file.
	copyingMetadata sync.Mutex
}

// run does the upkeep until the store is closed. Each part limits what a loss of files can cost.
func (u *upkeep) run() {
	defer u.copyMetadataAtClose()
	// The flush of a quiet store is a cycle of three waits. Only one of their channels is set at a
	// time, so neither idleness nor each write causes a wakeup:
	//
	//	written   for a write
	//	quiet     for quietTime; after another write in that time, the cycle restarts
	//	rested    for flushInterval, after the flush
	written := u.written
	var quiet, rested <-chan time.Time
	for {
		select {
		case <-written:
			written = nil
			quiet = time.After(quietTime)
			continue
		case <-quiet:
			quiet = nil
			wasWritten := len(u.written) > 0
			if wasWritten {
				written = u.written
			} else {
				u.flushQuietStore()
				rested = time.After(u.flushInterval())
			}
			continue
		case <-rested:
			rested = nil
			written = u.written
			continue
		case <-u.earlyFlushDue:
			u.flushEarly()
		case <-u.metadataChanged:
			u.copyChangedMetadata()
		case <-u.db.sstablesChanged:
			u.openNewTables()
		case <-u.db.stop:
			return
		}
		// The cycle of a quiet store does not get here.
		select {
		case <-time.After(upkeepPause):
		case <-u.db.stop:
			return
		}
	}
}

// copyChangedMetadata handles a signal of metadataChanged.
func (u *upkeep) copyChangedMetadata() {
	err := u.CopyMetadata()
	switch {
	case errors.Is(err, ErrClosed):
		wait.Signal(u.metadataChanged) // for copyMetadataAtClose
	case err != nil && !isDamage(err): // Options.OnDamage reports corruption
		u.db.opts.Logger.Warn("failed to copy the database's metadata", "error", err)
	}
}

// copyMetadataAtClose writes a copy that is still due. The database is still open, because Close
// holds its reference until run has returned.
func (u *upkeep) copyMetadataAtClose() {
	g := u.db.acquire()
	defer u.db.release(g)
	isDue := len(u.metadataChanged) > 0
	if isDue && g.damage.failed() == nil {
		_ = u.copyMetadata(g) // the next start writes it too
	}
}

// flushInterval returns the minimum time between two calls of flushQuietStore. Each adds a
// small table that only a compaction of the history removes. The interval in seconds is the square
// of the number of small tables beyond the free ones, which limits them to about 500 in a year.
// With Options.FlushesRarely, none is free and the unit is a minute, which leaves about 120.
func (u *upkeep) flushInterval() time.Duration {
	g, err := u.db.acquireDatabase()
	if err != nil {
		return 0 // the store is closed, so run is about to return
	}
	defer u.db.release(g)
	_, small := countTables(g)
	if u.db.opts.FlushesRarely {
		return time.Duration(small*small) * time.Minute
	}
	excess := max(small-freeSmallTables, 0)
	return time.Duration(excess*excess) * time.Second
}

// countTables returns the number of all tables, and of those below smallTableBytes.
func countTables(g *generation) (all, small int) {
	levels, _ := pebbledb.Unwrap(g.db).SSTables() // fails only in a salvage
	for _, t := range slices.Concat(levels...) {
		all++
		if t.Size < smallTableBytes {
			small++
		}
	}
	return all, small
}

// flushQuietStore starts a flush. A store with few writes would otherwise have them only in the
// Raft log for months.
func (u *upkeep) flushQuietStore() {
	g, err := u.db.acquireDatabase()
	if err != nil {
		return
	}
	defer u.db.release(g)
	u.flushIfSafe(g)
}

// flushIfSafe starts an optional flush.
func (u *upkeep) flushIfSafe(g *generation) {
	// A failed flush stops the member, which could still serve from a full or deleted directory.
	// If the free space is unknown, only the write of the metadata tests the directory.
	usage, err := disk.Usage(u.db.opts.FS, u.db.opts.Dir)
	full := err == nil && usage.AvailBytes < u.db.opts.WriteBufferBytes
	if full || g.damage.load().Err != nil {
		return
	}
	err = u.CopyMetadata() // the write also proves that the directory still exists
	if err != nil {
		return // the flush is optional, because the Raft log has the writes
	}
	_, _ = g.db.AsyncFlush() // fails only for a read-only database
}

// openNewTables makes Pebble open the tables that it has written, which it otherwise does at their
// first read. If the data directory is deleted, a snapshot can then still be saved.
func (u *upkeep) openNewTables() {
	g, err := u.db.acquireOpen()
	if err != nil {
		return
	}
	defer u.db.release(g)
	levels, _ := pebbledb.Unwrap(g.db).SSTables() // fails only in a salvage
	sstables := slices.Concat(levels...)
	if len(sstables) > cmp.Or(u.db.opts.OpenTables, defaultOpenTables) {
		return // they would only displace each other
	}
	known := g.openedTables
	g.openedTables = make(map[uint64]bool, len(sstables)) // forgets the obsolete tables
	for _, t := range sstables {
		number := uint64(t.FileNum)
		g.openedTables[number] = true
		if !known[number] {
			// Reading the properties of the tables that have this key opens them.
			first := t.Smallest.UserKey
			_, readErr := g.db.Tables(pebbledb.Bounds{Lower: first, Upper: keyAfter(first)})
			_ = u.db.checkRead(g, readErr) // records corruption; the next read retries otherwise
		}
	}
}
