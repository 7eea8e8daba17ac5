package mvcc

import "github.com/kvorum/kvorum/internal/util/pebbledb"

// BeginLong is like Begin, for writes that change very many keys. Readers are not blocked, and see
// the previous state until Commit. In exchange, each change costs more, and Prune is blocked.
func (s *State) BeginLong(batch pebbledb.Batch) *Writer {
	// Prune and Spill hold this lock to change the index, and publish would undo such a change.
	s.pruning.Lock() // released by Writer.end
	s.mu.Lock()
	defer s.mu.Unlock()
	// next has only what a Writer uses. Its trees and queues are copy-on-write.
	next := &State{
		db: s.db, view: s.view, superseded: s.superseded.Copy(), tombstones: s.tombstones.Copy(),
		source: s.source, counts: s.counts,
	}
	next.view.Active = s.view.Active.Copy()
	next.source.View = &next.view
	next.source.Unwritten = make(map[Revision][]byte)
	w := next.newWriterLocked(batch)
	w.visible = s
	return w
}

// publish makes the changes of a Writer started by BeginLong visible to readers. The changes are
// already in Pebble at this point, which is safe because readers ignore revisions that are newer
// than the index.
func (s *State) publish(next *State) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.view.Active = next.view.Active
	s.view.Meta = next.view.Meta
	s.view.Disk = next.view.Disk // a compaction changes its Freed
	s.superseded = next.superseded
	s.tombstones = next.tombstones
	s.publishCountsLocked()
}
