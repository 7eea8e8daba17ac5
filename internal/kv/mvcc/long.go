package mvcc

import (
	"context"
	"math"
	"slices"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// BeginLong is like Begin, for writes that change very many keys. Readers are not blocked, and see
// the previous state until Commit. In exchange, each change costs more, and Prune is blocked.
func (s *State) BeginLong(batch pebbledb.Batch) *Writer {
	s.pruning.Lock() // released by Writer.end
	s.mu.Lock()
	defer s.mu.Unlock()
	next := &State{
		db: s.db, layer: s.layer.copy(), frozen: s.frozen, disk: s.disk, meta: s.meta,
		superseded: s.superseded.copy(), tombstones: s.tombstones.copy(), cache: s.cache,
		unwritten: make(map[Revision][]byte), counts: s.counts, readers: s.readers,
	}
	w := next.writer(batch)
	w.visible = s
	return w
}

// publish makes the changes of a Writer started by BeginLong visible to readers. The changes are
// already in Pebble at this point, which is safe because readers ignore revisions that are newer
// than the index.
func (s *State) publish(next *State) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.layer, s.meta = next.layer, next.meta
	s.superseded, s.tombstones, s.disk = next.superseded, next.tombstones, next.disk
	s.publishCountsLocked()
}

// copy returns a queue that can be appended to while g is being read.
func (g *garbage) copy() garbage {
	c := *g
	c.blocks = slices.Clone(g.blocks)
	return c
}

// Work estimates the number of keys that a Writer visits to read or delete a range given in etcd's
// notation, at a revision or at 0 for the latest. It is safe for concurrent use.
func (s *State) Work(key, end []byte, revision int64) (keys int, err error) {
	iv := intervalOf(key, end)
	s.mu.RLock()
	keys, layered := s.live.count(iv), s.isLayered()
	s.mu.RUnlock()
	switch {
	case !layered:
		return keys, nil
	case iv.single:
		return 1, nil
	}
	c, snapshot := s.pin()
	defer snapshot.Close()
	if revision > 0 && revision < c.meta.revision {
		return math.MaxInt32, nil // the keys that have been deleted since then are unknown
	}
	count, err := c.countAt(context.Background(), iv, c.meta.revision)
	return int(count), err
}
