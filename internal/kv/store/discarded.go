package store

import "github.com/kvorum/kvorum/internal/kv/mvcc"

// Discarded is the history that a compaction has made unreadable; see mvcc.Discarded.
type Discarded struct {
	*mvcc.Discarded
	db *database
	g  *generation // referenced until Close
}

// ObserveCompactions registers, before the first Apply, a function that Apply calls for each batch
// that compacts. The function must not block or call the Store. It may call keep once, before it
// returns, and must then close the result.
func (s *Store) ObserveCompactions(compacted func(keep func() *Discarded)) {
	s.compactionObserver = compacted
}

// reportCompactions passes the compactions of a Writer to the observer, if there is one.
func (s *Store) reportCompactions(g *generation, keys *mvcc.Writer) {
	if s.compactionObserver == nil {
		return
	}
	keys.OnCompaction = func(keep func() *mvcc.Discarded) {
		s.compactionObserver(func() *Discarded {
			g.refs.Add(1) // Apply holds another reference, so g is open
			return &Discarded{Discarded: keep(), db: &s.database, g: g}
		})
	}
}

// Close releases the history.
func (d *Discarded) Close() error {
	defer d.db.release(d.g)
	return d.Discarded.Close()
}
