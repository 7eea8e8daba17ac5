package store

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

const (
	// upkeepPause limits the rate of the work of runUpkeep.
	upkeepPause = 200 * time.Millisecond
	// defaultOpenTables is Pebble's default for Options.OpenTables.
	defaultOpenTables = 1000
	// quietTime is how long a store must have had no write before it is flushed.
	quietTime = 5 * time.Second
	// smallTableBytes is the size below which a table makes such flushes less frequent.
	smallTableBytes = 64 << 10
)

// runUpkeep prepares for the loss of files, until the store is closed.
func (s *Store) runUpkeep() {
	defer func() { // Close holds its reference until this goroutine has ended
		g := s.generation()
		defer s.release(g)
		if len(s.metadataChanged) > 0 && g.damage.failed() == nil {
			_ = s.copyMetadata(g) // the next start writes it too
		}
	}()
	// One of written, quiet and rested is set, so neither idleness nor each write causes a wakeup.
	var quiet, rested <-chan time.Time
	for written := s.written; ; {
		select {
		case <-written:
			written, quiet = nil, time.After(quietTime)
			continue
		case <-quiet:
			if quiet = nil; len(s.written) > 0 {
				written = s.written
			} else {
				s.flushQuietStore()
				rested = time.After(s.flushInterval())
			}
			continue
		case <-rested:
			written, rested = s.written, nil
			continue
		case <-s.metadataChanged:
			if err := s.CopyMetadata(); errors.Is(err, ErrClosed) {
				wake(s.metadataChanged)
			} else if err != nil && !isDamage(err) {
				s.opts.Logger.Warn("failed to copy the database's metadata", "error", err)
			}
		case <-s.tablesChanged:
			s.openNewTables()
		case <-s.stop:
			return
		}
		select {
		case <-time.After(upkeepPause):
		case <-s.stop:
			return
		}
	}
}

// flushInterval returns the minimum time between two calls of flushQuietStore. Each adds a
// table that only a compaction of the history removes. The square limits them to 500 in a year.
func (s *Store) flushInterval() time.Duration {
	g, err := s.acquireDatabase()
	if err != nil {
		return 0
	}
	defer s.release(g)
	levels, _ := g.db.SSTables() // fails only with options
	small := len(slices.DeleteFunc(slices.Concat(levels...), func(t pebble.SSTableInfo) bool {
		return t.Size >= smallTableBytes
	}))
	return time.Duration(small*small) * time.Second
}

// flushQuietStore starts a flush. A store with few writes would otherwise have them only in the
// Raft log for months.
func (s *Store) flushQuietStore() {
	g, err := s.acquireDatabase()
	if err != nil {
		return
	}
	defer s.release(g)
	// A failed flush stops the member, which could still serve from a full or deleted directory.
	disk, err := s.opts.FS.GetDiskUsage(s.opts.Dir)
	full := err == nil && disk.AvailBytes < s.opts.WriteBufferBytes
	if !full && g.damage.load().Err == nil && s.CopyMetadata() == nil {
		_, _ = g.db.AsyncFlush() // fails only for a read-only database
	}
}

// openNewTables makes Pebble open the tables that it has written, which it otherwise does at their
// first read. If the data directory is deleted, a snapshot can then still be saved.
func (s *Store) openNewTables() {
	g, err := s.acquireOpen()
	if err != nil {
		return
	}
	defer s.release(g)
	levels, _ := g.db.SSTables() // fails only with options
	tables, known := slices.Concat(levels...), g.openedTables
	if len(tables) > cmp.Or(s.opts.OpenTables, defaultOpenTables) {
		return // they would only displace each other
	}
	g.openedTables = make(map[pebble.TableNum]bool, len(tables))
	for _, t := range tables {
		if g.openedTables[t.FileNum] = true; !known[t.FileNum] {
			first := t.Smallest.UserKey
			_, err := g.db.SSTables(pebble.WithProperties(),
				pebble.WithKeyRangeFilter(first, append(slices.Clone(first), 0)))
			_ = s.checkRead(g, err)
		}
	}
}

// wake signals a goroutine without blocking.
func wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
