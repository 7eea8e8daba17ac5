package mvcc

import (
	"cmp"
	"errors"
	"fmt"
	"math"

	"github.com/kvorum/kvorum/internal/kv/keyrun"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// maxLayerBuildBytes limits the memory for building one layer of an index that does not fit.
const maxLayerBuildBytes = 256 << 20

// errStepFull ends a scan that has done enough work.
var errStepFull = errors.New("the step is full")

// loader builds the index of a State that is being opened.
type loader struct {
	*State
	opts     Options
	progress loadProgress
}

// BuildDiskIndex indexes a database on disk if its records are too many for the Collector, which
// must have seen all of them. A later Open then reads only the last ones.
func (g *Collector) BuildDiskIndex(db pebbledb.DB, opts Options) error {
	if !g.overflowed() {
		return nil
	}
	if _, err := Open(db, opts); err != nil {
		return err
	}
	return db.Flush()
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
	if opts.Collector != nil && !opts.Collector.overflowed() {
		return l.build(opts.Collector.parts(minRebuildPart))
	}
	err := l.resume()
	if errors.Is(err, ErrCorruptIndex) {
		if opts.OnRebuild != nil {
			opts.OnRebuild(err)
		}
		s.resetIndex()
		err = l.readRecords()
	}
	if err == nil && opts.Verify {
		err = s.verifyDiskIndex(&l.progress)
	}
	return err
}

func (s *State) resetIndex() {
	s.layer, s.frozen, s.disk = newLayer(), nil, diskIndex{}
	s.superseded, s.tombstones = garbage{}, garbage{}
	s.work, s.mergingRuns = spillWork{}, 0
}

// resume opens the disk index, if there is one, and adds the records after its horizon.
func (l *loader) resume() error {
	d, err := readDiskIndex(l.db.Reader, l.meta)
	if err != nil {
		return err
	}
	if !d.fitsInMemory(l.limits()) {
		l.disk = d
		keepSections(d.runs, l.limits().sectionBytes)
	}
	if err := l.readRecords(); err != nil || !l.isLayered() {
		return err
	}
	// An older release prunes records without regard to the disk index. That makes the index wrong
	// only if a tombstone after the horizon is gone, and the deleted key then adds its size.
	sizeBytes := l.disk.currentBytes + l.layer.currentBytes + l.HistoryBytes()
	if sizeBytes != l.meta.bytes {
		return fmt.Errorf("%w: it lists %d bytes, but the database has %d", ErrCorruptIndex,
			sizeBytes, l.meta.bytes)
	}
	return nil
}

// fitsInMemory reports whether the records up to the horizon have become so few that a State
// without a disk index would be far from needing one.
func (d diskIndex) fitsInMemory(l indexLimits) bool {
	sizeBytes := int64(0)
	for _, r := range d.runs {
		sizeBytes += r.Changes*indexKeyBytes + r.KeyBytes
	}
	return sizeBytes < l.layerBytes/2 && d.dequeued == d.freed
}

// readRecords indexes the records after the horizon.
func (l *loader) readRecords() error {
	if !l.opts.ReadOnly {
		if err := l.disk.deleteOthers(l.db); err != nil {
			return err
		}
	}
	for _, r := range l.disk.runs {
		l.work.lastRunID = max(l.work.lastRunID, r.ID)
	}
	tables, err := revisionTables(l.db, l.disk.horizon+1)
	if err != nil {
		return err
	}
	records := recordsIn(tables)
	l.progress.total += records
	buildBytes := int64(records)*rebuildBytes + keyBytesIn(tables)
	fits := int64(records)*indexRevisionBytes <= l.limits().inMemoryBytes &&
		(l.opts.BuildBytes <= 0 || buildBytes <= l.opts.BuildBytes)
	if !fits && !l.opts.ReadOnly {
		return l.readInLayers()
	}
	if l.opts.OnIndexBuild != nil {
		defer l.opts.OnIndexBuild(records * rebuildBytes)()
	}
	parts, err := l.readParts(tables, minRebuildPart, &l.progress)
	if err != nil {
		return err
	}
	return l.build(parts)
}

// readInLayers builds one layer at a time, and moves all but the last to disk. If it is
// interrupted, the next Open continues from the horizon.
func (l *loader) readInLayers() error {
	for {
		records, last, err := l.readLayer()
		more := errors.Is(err, errStepFull)
		if err != nil && !more {
			return err
		}
		l.owedBytes = keepUpFactor * records.buildBytes()
		if !more {
			records.dropValues() // the layer stays in memory, where only the cache may hold values
		}
		if err := l.build(records.parts(minRebuildPart)); err != nil || !more {
			return err
		}
		l.freezeLocked(last) // no other goroutine has the State yet
		for l.frozen != nil {
			if _, err := l.Spill(); err != nil {
				return err
			}
		}
		if err := l.KeepUp(); err != nil {
			return err
		}
	}
}

// readLayer reads the next whole transactions, and returns errStepFull if others follow. It keeps
// the values that the run repeats, which would otherwise be read again in several passes.
func (l *loader) readLayer() (records *Collector, last int64, err error) {
	maxBytes := l.opts.BuildBytes
	if maxBytes <= 0 || maxBytes > maxLayerBuildBytes {
		maxBytes = maxLayerBuildBytes
	}
	if l.isLayered() {
		maxBytes /= 2 // the rest is for the sections of the runs
	}
	records = new(Collector)
	first := l.disk.horizon + 1
	err = eachHead(l.db.Reader, first, math.MaxInt64, func(rev Revision, r record) error {
		if rev.Main != last && records.buildBytes() > maxBytes {
			return errStepFull
		}
		last = rev.Main
		records.addRecord(rev, r)
		records.keepValue(r)
		return l.progress.count()
	})
	return records, last, err
}

// build fills the active layer, which must be empty, and queues the garbage of its changes.
func (l *loader) build(parts []part) error {
	built := buildLayer(parts, len(l.disk.runs) > 0)
	l.layer = built.layer
	replaced, err := l.findReplaced(built.firstChanges)
	if err != nil {
		return err
	}
	for i, old := range replaced {
		if first := built.firstChanges[i]; old != nil {
			l.replaced.set(first)
			l.layer.currentBytes -= old.sizeBytes()
			built.superseded = append(built.superseded, old.garbageAt(first.main))
		}
	}
	l.superseded.addAll(built.superseded)
	l.tombstones.addAll(built.tombstones)
	// The logical size already excludes the compacted revisions.
	l.superseded.compact(l.meta.compacted)
	l.tombstones.compact(l.meta.compacted)
	return nil
}

// findReplaced returns the entry that each of the keys had at the horizon, or nil if it did not
// exist. It does not rely on their versions, which in data from etcd may be wrong.
func (l *loader) findReplaced(keys []*entry) ([]*entry, error) {
	found, errs := make([]*entry, len(keys)), make([]error, max(l.readers, 1))
	parallel(len(errs), func(n int) {
		end := len(keys) * (n + 1) / len(errs)
		for i := len(keys) * n / len(errs); i < end && errs[n] == nil; i++ {
			var old *entry
			old, errs[n] = findInRuns(l.db.Reader, l.disk.runs, keys[i].key, keyrun.Newest)
			if old != nil && !old.dead() {
				old.value.Store(nil)
				found[i] = old
			}
		}
	})
	return found, cmp.Or(errs...)
}

// eachLeased calls visit for the keys that are attached to a lease. No layer may be frozen.
func (s *State) eachLeased(visit func(key string, lease int64)) error {
	s.live.ascend(interval{unbounded: true}, func(e *entry) bool {
		if e.lease() != 0 {
			visit(e.key, e.lease())
		}
		return true
	})
	return s.disk.eachLeased(s.db.Reader, func(key string, lease int64) {
		if s.replaced.get(key) == nil {
			visit(key, lease)
		}
	})
}
