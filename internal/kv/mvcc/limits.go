package mvcc

import "math"

const (
	// maxKeyIndexBytes limits the memory for the keys while there is no disk index. The
	// garbage collector scans all of them in each cycle, and a restart reads their records.
	maxKeyIndexBytes = 64 << 20
	// maxHistoryIndexBytes limits the memory for older revisions while there is no disk index. They
	// cost the garbage collector little, and the next compaction usually frees them.
	maxHistoryIndexBytes = 256 << 20
	// maxLayerBytes limits a layer once there is a disk index. Smaller layers mean more merges, but
	// shorter garbage collections and restarts.
	maxLayerBytes = maxKeyIndexBytes / 4
	// maxPageBytes is the size of a page of the disk index. It is the smallest that gets an SSTable
	// block to itself.
	maxPageBytes = 4 << 10
	// pagesPerStep is the number of pages that one call of Spill writes.
	pagesPerStep = 16
	// minPages is the number of pages that Options.IndexBytes must hold. Otherwise they shrink.
	minPages = 128
)

// indexLimits divides Options.IndexBytes. All sizes shrink with it, so that a test with a few keys
// has many runs, sections and pages.
type indexLimits struct {
	// inMemoryBytes limits the index while all of it is in memory.
	inMemoryBytes int64
	// layerBytes limits a layer from then on. There are at most two.
	layerBytes int64
	// sectionBytes limits the sections of the runs that are kept in memory.
	sectionBytes int64
	// hashBytes limits the revisions that one call of HashAt lists at a time.
	hashBytes int64
	// windowBytes limits the small values that are read at once while a layer is written. If a
	// whole layer fits, they are read sequentially.
	windowBytes int64

	pageBytes, stepBytes int
}

func limitsFor(indexBytes int64) indexLimits {
	if indexBytes <= 0 {
		indexBytes = math.MaxInt64
	}
	l := indexLimits{
		inMemoryBytes: min(indexBytes/4*3, maxKeyIndexBytes+maxHistoryIndexBytes),
		layerBytes:    min(indexBytes/4, maxLayerBytes),
		hashBytes:     min(indexBytes/4, maxKeyIndexBytes),
		windowBytes:   min(indexBytes/8, 2*maxLayerBytes),
		pageBytes:     int(max(min(indexBytes/minPages, maxPageBytes), 1)),
	}
	l.sectionBytes = indexBytes - 2*l.layerBytes
	l.stepBytes = pagesPerStep * l.pageBytes
	return l
}

func (s *State) limits() indexLimits { return limitsFor(s.indexBytes.Load()) }

// ResizeIndex changes Options.IndexBytes. It reports whether Spill may have become due. It is safe
// for concurrent use and does not wait for a Writer.
func (s *State) ResizeIndex(sizeBytes int64) (maySpill bool) {
	if s.indexBytes.Swap(sizeBytes) == sizeBytes {
		return false
	}
	l := s.limits()
	keepSections(*s.runs.Load(), l.sectionBytes)
	return s.layerBytes.Load() > l.layerBytes
}

// IsFull reports whether the index in memory has reached its limit, so that KeepUp may have to
// write to disk. It is safe for concurrent use.
func (s *State) IsFull() bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.fillLocked() > 1
}

// fillLocked returns the size of the active layer as a fraction of its limit.
func (s *State) fillLocked() float64 {
	items := s.superseded.len() + s.tombstones.len()
	if s.frozen != nil {
		items -= s.frozen.garbage
	}
	keys, history, l := s.layer.entryBytes(), int64(items)*indexRevisionBytes, s.limits()
	if s.isLayered() {
		return fraction(keys+history, l.layerBytes)
	}
	return max(fraction(keys+history, l.inMemoryBytes), fraction(keys, maxKeyIndexBytes),
		fraction(history, maxHistoryIndexBytes))
}

func fraction(n, limit int64) float64 { return float64(n) / float64(max(limit, 1)) }
