package mvcc

import (
	"slices"

	"github.com/kvorum/kvorum/internal/kv/keyrun"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// A full layer moves to disk in three steps:
//
//  1. Freezing replaces it with an empty layer. Writes continue there, and reads use both.
//  2. A layerJob writes its garbage to the disk queue, and then its changes as a run.
//  3. switchRuns writes a header with the new run, the longer queue and the new horizon.
//
// Until that header, a crash leaves the old horizon. Open then deletes the output of step 2, and
// indexes the layer's records again. All of them still exist, because no record after the horizon
// is pruned.

// freezeIfDue repeats the decision to freeze while it excludes both kinds of Writer, and Prune.
func (s *State) freezeIfDue() error {
	s.pruning.Lock()
	defer s.pruning.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.nextStepLocked(keepSmall) != freezeLayer {
		return nil
	}
	return s.freezeLocked(s.view.Meta.Revision)
}

// freezeLocked replaces the active layer, whose last revision is horizon, with an empty one.
func (s *State) freezeLocked(horizon int64) error {
	if s.view.Frozen != nil {
		// The changes of the other layer would be lost.
		return assert.Failed("no layer is frozen at revision %d, but that of revision %d is",
			horizon, s.view.Frozen.Horizon)
	}
	if s.removing {
		// The revisions that are being removed are in no queue, so a restart would not prune them.
		return assert.Failed("no removal is in progress at the freeze of revision %d", horizon)
	}
	if assert.Enabled() {
		if err := s.view.Active.Check(); err != nil {
			return err
		}
	}
	s.view.Frozen = &index.FrozenLayer{
		Layer: s.view.Active, Horizon: horizon, Garbage: s.superseded.Len() + s.tombstones.Len(),
	}
	s.view.Active = index.NewLayer()
	s.publishIndexLocked()
	source := index.NewLayerSource(&s.view.Frozen.Layer, s.db.Reader, s.limits().WindowBytes)
	s.work.frozen = &layerJob{
		items: index.NewGarbageMerger(&s.superseded, &s.tombstones),
		total: s.view.Disk.Total, run: s.newRunWriterLocked(source),
	}
	return nil
}

// layerJob writes the garbage items of the frozen layer, and then its run.
type layerJob struct {
	items index.GarbageMerger
	total int64 // the offset in the disk queue after the items written so far
	run   runWriter
}

// step adds about maxBytes to the batch. It returns nil until the run is complete.
func (j *layerJob) step(b pebbledb.Batch, maxBytes int) (*keyrun.Run, error) {
	var key, value []byte
	// The header of an empty batch may already exceed a tiny limit, but each step must advance.
	for b.Len() < maxBytes || b.Count() == 0 {
		item, ok := j.items.Next()
		if !ok {
			return j.run.Step(b, maxBytes)
		}
		j.total += item.SizeBytes()
		key = index.AppendQueueKey(key[:0], j.total)
		value = index.AppendQueueValue(value[:0], item)
		if err := b.Set(key, value); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// writeFrozen takes one step of the frozen layer's job. After the last one, the run replaces the
// layer.
func (s *State) writeFrozen() error {
	job := s.work.frozen
	run, err := s.writeStep(job.run.space, job.step)
	if err != nil {
		return err
	}
	if run == nil {
		return nil // further steps follow
	}
	frozen := s.view.Frozen // only the holder of s.spilling changes it
	if run.Weight != frozen.Weight() {
		// Counts would be wrong from now on, even after a restart.
		return assert.Failed("a layer's run adds %d keys, not %d", frozen.Weight(), run.Weight)
	}
	s.work.frozen = nil
	return s.switchRuns(func(d *index.Disk) {
		d.Horizon = frozen.Horizon
		d.Runs = append(slices.Clip(d.Runs), run) // a pinned view shares the old slice
		d.CurrentBytes += frozen.CurrentBytes
		// The disk queue takes over the items. A compaction may have freed some since the freeze,
		// so Freed follows from what remains uncompacted.
		uncompacted := d.Total - d.Freed
		uncompacted += s.superseded.Discard(d.Horizon)
		uncompacted += s.tombstones.Discard(d.Horizon + 1) // each is queued one revision later
		d.Total = job.total
		d.Freed = job.total - uncompacted
		s.view.Frozen = nil
	})
}
