package store

import (
	"cmp"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

const (
	// upkeepPause limits the rate of the work of runUpkeep.
	upkeepPause = 200 * time.Millisecond
	// defaultOpenTables is Pebble's default for Options.OpenTables.
	defaultOpenTables = 1000
)

// runUpkeep prepares for the loss of files, until the store is closed.
func (s *Store) runUpkeep() {
	for {
		select {
		case <-s.metadataChanged:
			if err := s.CopyMetadata(); err != nil && !isDamage(err) && !s.isClosed() {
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
