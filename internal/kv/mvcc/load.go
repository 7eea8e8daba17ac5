package mvcc

import (
	"cmp"
	"errors"
	"fmt"
	"math"

	"github.com/kvorum/kvorum/internal/kv/keyrun"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// maxLayerBuildBytes limits the memory for building one layer of an index that does not fit.
const maxLayerBuildBytes = 256 << 20

// errLayerFull ends the scan of readLayer.
var errLayerFull = errors.New("the layer is full")

// loader builds the index of a State that is being opened.
type loader struct {
	*State
	opts     Options
	progress loadProgress
}

// load builds the index. If the disk index does not match the records, it builds a new one.
func (s *State) load(opts Options) error {
	l := &loader{State: s, opts: opts}
	l.progress.report = opts.OnLoadProgress
	if opts.Verify {
		if err := s.verifySummaries(&l.progress); err != nil {
			return err
		}
	}
	var err error
	if opts.Collector != nil && !opts.Collector.overflowed() {
		err = l.build(opts.Collector.parts(minRebuildPart))
	} else {
		err = l.resume()
	}
	if errors.Is(err, ErrCorruptIndex) {
		// The index is derived data. If the records are corrupt too, the size check finds that.
		if opts.OnRebuild != nil {
			opts.OnRebuild(err)
		}
		l.resetIndex()
		err = l.readRecords()
	}
	if err != nil {
		return err
	}
	if !opts.SkipSizeCheck {
		if err := s.view.Meta.CheckSize(s.indexedBytes()); err != nil {
			return err
		}
	}
	if opts.Verify {
		return s.verifyDiskIndex(&l.progress)
	}
	return nil
}

// resetIndex forgets the layers and runs of a failed attempt to load the index. The progress
// includes that attempt, so that it never goes back.
func (l *loader) resetIndex() {
	l.dropLayers()
	l.view.Disk = index.Disk{}
	l.work = spillWork{}
	l.mergingRuns = 0
	l.denied = denials{}
}

// resume opens the disk index, if there is one, and adds the records after its horizon.
func (l *loader) resume() error {
	d, err := index.ReadDisk(l.db.Reader, l.view.Meta)
	if err != nil {
		return err
	}
	// A disk index that is no longer needed is left out here, so readRecords deletes it.
	if !d.FitsInMemory(l.limits()) {
		l.view.Disk = d
		index.KeepSections(d.Runs, l.limits().SectionBytes)
	}
	resumed := l.view.IsLayered()
	if err := l.readRecords(); err != nil {
		return err
	}
	if !resumed {
		return nil
	}
	// An older release prunes records without regard to the disk index. That makes the index wrong
	// only if a tombstone after the horizon is gone, and the deleted key then adds its size.
	if sizeBytes := l.indexedBytes(); sizeBytes != l.view.Meta.Bytes {
		return fmt.Errorf("%w: it lists %d bytes, but the database has %d", ErrCorruptIndex,
			sizeBytes, l.view.Meta.Bytes)
	}
	return nil
}

// readRecords indexes the records after the horizon.
func (l *loader) readRecords() error {
	if !l.opts.ReadOnly {
		// A crash may have left an unfinished run, whose ID the next run would use again.
		if err := l.view.Disk.DeleteOthers(l.db); err != nil {
			return err
		}
	}
	for _, r := range l.view.Disk.Runs {
		l.work.lastRunID = max(l.work.lastRunID, r.ID)
	}
	tables, err := record.Tables(l.db, l.view.Disk.Horizon+1)
	if err != nil {
		return err
	}
	records := record.CountIn(tables)
	l.progress.total += records
	if !l.fitsAtOnce(tables) && !l.opts.ReadOnly {
		err := l.readInLayers()
		if err == nil {
			return nil
		}
		if !disk.IsInsufficient(err) {
			return err
		}
		// The rest stays in memory. If Open failed instead, the operator could not even compact to
		// free disk space.
		l.denied.layer = err
		tables, err = record.Tables(l.db, l.view.Disk.Horizon+1) // some layers may have fit
		if err != nil {
			return err
		}
		records = record.CountIn(tables)
	}
	if l.opts.OnIndexBuild != nil {
		done := l.opts.OnIndexBuild(records * rebuildBytes)
		defer done()
	}
	parts, err := l.readParts(tables, minRebuildPart, &l.progress)
	if err != nil {
		return err
	}
	return l.build(parts)
}

// fitsAtOnce reports whether the records in the tables can be indexed as one layer: both the index
// and the larger memory for building it must be within their limits.
func (l *loader) fitsAtOnce(tables []record.Table) bool {
	records := int64(record.CountIn(tables))
	if records*index.RevisionBytes > l.limits().InMemoryBytes {
		return false
	}
	buildBytes := records*rebuildBytes + record.EstimateUserKeyBytes(tables)
	return l.opts.BuildBytes <= 0 || buildBytes <= l.opts.BuildBytes
}

// readInLayers builds one layer at a time, and moves all but the last to disk. If it is
// interrupted, the next Open continues from the horizon. If a layer does not fit, it returns
// disk.ErrInsufficient, and leaves the records after the horizon unindexed.
func (l *loader) readInLayers() error {
	for {
		layer, err := l.readLayer()
		if err != nil {
			return err
		}
		// No goroutine calls Spill yet, so KeepUp has to do the merging below.
		l.owedBytes = keepUpFactor * layer.records.buildBytes()
		if layer.isFinal {
			// The layer stays in memory, where only the cache may hold values.
			layer.records.list.DropValues()
		}
		if err := l.build(layer.records.parts(minRebuildPart)); err != nil {
			return err
		}
		if layer.isFinal {
			return nil
		}
		if err := l.writeLayer(layer.lastRevision); err != nil {
			l.dropLayers()
			return err
		}
		if err := l.KeepUp(); err != nil {
			return err
		}
	}
}

// writeLayer moves the active layer, whose last revision is given, to disk.
func (l *loader) writeLayer(last int64) error {
	// Package disk lets a job use only a share of the free space. All layers count as one job,
	// because each could otherwise take that share of what the previous one has left.
	indexBytes, err := l.db.DiskBytes(pebbledb.Bounds{
		Lower: []byte{record.DiskIndexPrefix}, Upper: []byte{record.DiskIndexPrefix + 1},
	})
	if err != nil {
		return index.WrapError(err)
	}
	if err := l.checkLayerSpace(indexBytes); err != nil {
		return err
	}
	if err := l.freezeLocked(last); err != nil { // no other goroutine has the State yet
		return err
	}
	for l.view.Frozen != nil {
		err := l.writeFrozen()
		if disk.IsInsufficient(err) {
			// The layer is given up, so its partial output would only take the space that is short.
			output := keyrun.Bounds(l.work.frozen.run.ID())
			deleteErr := index.DeleteUnused(l.db, output, l.view.Disk.QueueTail())
			return cmp.Or(deleteErr, err) // a failed deletion must not pass for a denial
		}
		if err != nil {
			return fmt.Errorf("failed to write the disk index: %w", err)
		}
	}
	return nil
}

// dropLayers forgets the records after the horizon.
func (l *loader) dropLayers() {
	l.view.Active = index.NewLayer()
	l.view.Frozen = nil
	l.work.frozen = nil
	l.superseded = index.Garbage{}
	l.tombstones = index.Garbage{}
}

// layerInput holds the records from which one layer is built.
type layerInput struct {
	records      *Collector
	lastRevision int64 // 0 if there are no records
	isFinal      bool  // the database has no later records
}

// readLayer reads the whole transactions after the horizon that fit in one layer. It keeps the
// values that the run repeats, which would otherwise be read again in several passes.
func (l *loader) readLayer() (layerInput, error) {
	maxBytes := l.opts.BuildBytes
	if maxBytes <= 0 || maxBytes > maxLayerBuildBytes {
		maxBytes = maxLayerBuildBytes
	}
	if l.view.IsLayered() {
		maxBytes /= 2 // the other half is left for the sections of the runs, which stay in memory
	}
	records := new(Collector)
	var last int64
	add := func(rev Revision, r record.Record) error {
		startsTransaction := rev.Main != last
		if startsTransaction && records.buildBytes() > maxBytes {
			return errLayerFull
		}
		last = rev.Main
		records.addRecord(rev, r)
		keptBytes := records.list.KeepValue(r)
		records.valueBytes += int64(keptBytes)
		return l.progress.advanceByOne()
	}
	err := record.EachHead(l.db.Reader, l.view.Disk.Horizon+1, math.MaxInt64, add)
	isFull := errors.Is(err, errLayerFull)
	if err != nil && !isFull {
		return layerInput{}, err
	}
	return layerInput{records: records, lastRevision: last, isFinal: !isFull}, nil
}

// build fills the active layer, which must be empty, and queues the garbage of its changes.
func (l *loader) build(parts []index.Part) error {
	superseded, tombstones, err := l.view.Build(parts, l.source.Readers)
	if err != nil {
		return err
	}
	l.superseded.AddAll(superseded)
	l.tombstones.AddAll(tombstones)
	// The logical size already excludes the compacted revisions.
	l.superseded.Compact(l.view.Meta.Compacted)
	l.tombstones.Compact(l.view.Meta.Compacted)
	return nil
}
