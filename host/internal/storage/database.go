package storage

import (
	"context"
	"sync/atomic"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

const (
	// Writes wait while more than maxMemTables are in use, or L0 has maxSublevels.
	maxMemTables, maxSublevels = 2, 12
	// checksPerMemTable is how often those limits are checked while one memtable fills.
	checksPerMemTable = 4
	// recordOverheadBytes estimates what a memtable needs for a record besides its key and value.
	recordOverheadBytes = 64
	// noStall disables one of Pebble's thresholds for a write stall.
	noStall = 1 << 10
)

// database is a Pebble database whose writes and flushes return an error once background work has
// failed. Pebble's own would wait for as long as the disk is full or unreadable.
type database struct {
	pebbledb.DB
	memTableBytes int64
	healthy       context.Context // canceled with the first background error
	progress      chan struct{}   // signaled after each flush and compaction
	// allowanceBytes is how much may be written before the limits are checked again.
	allowanceBytes atomic.Int64
	// compactionDenied is set if the last compaction has lacked disk space.
	compactionDenied atomic.Bool
}

func (d *database) signalProgress() {
	select {
	case d.progress <- struct{}{}:
	default:
	}
}

// commit writes a batch once flushes and compactions have caught up. Calls must not overlap.
func (d *database) commit(b pebbledb.Batch) error {
	if d.allowanceBytes.Add(-int64(b.Len())-int64(b.Count())*recordOverheadBytes) < 0 {
		d.allowanceBytes.Store(d.memTableBytes / checksPerMemTable)
		for d.isBacklogged() {
			if err := d.await(d.progress); err != nil {
				return err
			}
		}
	}
	return b.Commit()
}

func (d *database) isBacklogged() bool {
	m := pebbledb.Unwrap(d.DB).Metrics()
	// Writes must not wait for disk space, because they may be the deletions that free it.
	awaitsCompaction := m.Levels[0].Sublevels >= maxSublevels && !d.compactionDenied.Load()
	return int64(m.MemTable.Size) > maxMemTables*d.memTableBytes || awaitsCompaction
}

// Flush makes all writes durable.
func (d *database) Flush() error {
	defer d.allowanceBytes.Store(0) // even a small flush can add a sublevel
	flushed, err := d.AsyncFlush()
	if err != nil {
		return err
	}
	return d.await(flushed)
}

func (d *database) await(event <-chan struct{}) error {
	select {
	case <-event:
		return nil
	case <-d.healthy.Done():
		return context.Cause(d.healthy)
	}
}
