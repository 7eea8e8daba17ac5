package store

import (
	"fmt"
	"time"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
)

// Install normally builds the new key index while the old one serves reads. If both do not fit into
// the memory budget, it frees the old one first, and reads of keys wait for the new one.

const (
	// minUnloadShare is the fraction of Options.IndexBuildBytes below which an index is not worth
	// freeing.
	minUnloadShare = 8
	// unloadTimeout limits the wait for reads in progress, which unloadPause polls.
	unloadTimeout = 5 * time.Second
	unloadPause   = time.Millisecond
)

// acquireOpen is like acquireDatabase, but waits while the key index is unloaded, and rejects a
// database that has failed.
func (d *database) acquireOpen() (*generation, error) {
	var awaited *chan struct{}
	for {
		g, err := d.acquireDatabase()
		if err != nil {
			return nil, err
		}
		if err := g.damage.failed(); err != nil {
			d.release(g)
			return nil, err
		}
		replaced := g.unloaded.Load()
		if replaced == nil {
			return g, nil
		}
		d.release(g)
		if replaced == awaited {
			return nil, fmt.Errorf("%w: failed to install a snapshot", ErrClosed)
		}
		<-*replaced
		awaited = replaced
	}
}

// newCollector returns a collector for a snapshot, which is limited to the memory that the current
// index leaves.
func (s *stager) newCollector() *mvcc.Collector {
	keys := &mvcc.Collector{NeededKeys: s.db.opts.NeededKeys}
	if s.db.opts.IndexBuildBytes > 0 && keys.NeededKeys == nil {
		g := s.db.generation()
		defer s.db.release(g)
		keys.MaxBytes = max(s.db.opts.IndexBuildBytes-g.state.IndexBytes(), 1)
	}
	return keys
}

// unloadIndex frees the current index, unless it fits into memory together with that of next, which
// is nil if its size is unknown. If it returns a channel, the caller must close it after replacing
// the database, or stop the member. Invariant: stager.staging is held.
func (d *database) unloadIndex(next *mvcc.Collector) (replaced chan struct{}) {
	g := d.generation()
	defer d.release(g)
	limit, size := d.opts.IndexBuildBytes, g.state.IndexBytes()
	bothFit := next != nil && size+next.IndexBytes() <= limit
	if limit == 0 || size <= limit/minUnloadShare || bothFit {
		return nil
	}
	gate := make(chan struct{})
	g.unloaded.Store(&gate)
	for waited := time.Duration(0); d.Readers() > 1; waited += unloadPause {
		if waited >= unloadTimeout || d.opts.Sleep == nil {
			g.unloaded.Store(nil)
			close(gate)
			d.opts.Logger.Warn("a long read or snapshot download keeps the old key index in " +
				"memory while a snapshot is installed; the member may exceed its memory budget")
			return nil
		}
		d.opts.Sleep(unloadPause)
	}
	d.opts.Logger.Info("freed the key index to install a snapshot within the memory budget; " +
		"reads wait until it is installed")
	g.state.DropIndex()
	return gate
}
