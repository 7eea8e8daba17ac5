package index

import "math"

const (
	// MaxKeyIndexBytes limits the memory for the keys while there is no disk index. The
	// garbage collector scans all of them in each cycle, and a restart reads their records.
	MaxKeyIndexBytes = 64 << 20
	// MaxHistoryIndexBytes limits the memory for older revisions while there is no disk index. They
	// cost the garbage collector little, and the next compaction usually frees them.
	MaxHistoryIndexBytes = 256 << 20
	// maxLayerBytes limits a layer once there is a disk index. Smaller layers mean more merges, but
	// shorter garbage collections and restarts. Both layers together take half of MaxKeyIndexBytes.
	maxLayerBytes = MaxKeyIndexBytes / 4
	// maxWindowBytes lets a full layer fit into one window. A key takes at most
	// windowEntryBytes + MaxInlineBytes in a window, which is less than twice KeyOverheadBytes.
	maxWindowBytes = 2 * maxLayerBytes
	// maxHashBytes gives the temporary set of HashAt no more memory than the keys may have.
	maxHashBytes = MaxKeyIndexBytes
	// maxPageBytes is the size of a page of the disk index. It is the smallest that gets an SSTable
	// block to itself.
	maxPageBytes = 4 << 10
	// pagesPerStep is the number of pages that one call of Spill writes.
	pagesPerStep = 16
	// minPages is the number of pages that Options.IndexBytes must hold. Otherwise they shrink.
	minPages = 128
)

// The shares of Options.IndexBytes, before the constant limits apply:
//
//	no disk index    | all keys and revisions, 3/4          | next layer |
//	disk index       | frozen 1/4 | active 1/4 | sections, the rest      |
//
// The buffers of HashAt and of the writing of a layer are temporary, and come on top of that.
const (
	// maxLayers counts the active and the frozen layer.
	maxLayers = 2
	// layerDivisor leaves at least half of the memory to the sections.
	layerDivisor = 2 * maxLayers
	// inMemoryLayers is the size of an index without runs, in layers. It leaves space for one more,
	// which receives the writes while that index is frozen and moves to disk.
	inMemoryLayers = layerDivisor - 1
	// hashDivisor and windowDivisor keep the temporary buffers to a layer and to half a layer.
	// Smaller buffers change no result, but need more passes over the index or the records.
	hashDivisor   = layerDivisor
	windowDivisor = 2 * layerDivisor
)

// Limits holds the sizes that follow from Options.IndexBytes. All shrink with it, so that a test
// with a few keys has many runs, sections and pages.
type Limits struct {
	// InMemoryBytes limits the index while all of it is in memory.
	InMemoryBytes int64
	// LayerBytes limits a layer from then on. There are at most maxLayers.
	LayerBytes int64
	// SectionBytes limits the sections of the runs that are kept in memory.
	SectionBytes int64
	// HashBytes limits the revisions that one call of HashAt lists at a time.
	HashBytes int64
	// WindowBytes limits the small values that are read at once while a layer is written. If a
	// whole layer fits, they are read sequentially.
	WindowBytes int64

	// PageBytes is the size of a page of a run, and StepBytes what one step of Spill writes.
	PageBytes, StepBytes int
}

// LimitsFor returns the limits of an index that may use indexBytes. If that is not positive, only
// the constant limits apply.
func LimitsFor(indexBytes int64) Limits {
	if indexBytes <= 0 {
		indexBytes = math.MaxInt64
	}
	layerShare := indexBytes / layerDivisor
	pageShare := max(indexBytes/minPages, 1) // a page size must be positive
	l := Limits{
		InMemoryBytes: min(inMemoryLayers*layerShare, MaxKeyIndexBytes+MaxHistoryIndexBytes),
		LayerBytes:    min(layerShare, maxLayerBytes),
		HashBytes:     min(indexBytes/hashDivisor, maxHashBytes),
		WindowBytes:   min(indexBytes/windowDivisor, maxWindowBytes),
		PageBytes:     int(min(pageShare, maxPageBytes)),
	}
	l.SectionBytes = indexBytes - maxLayers*l.LayerBytes
	l.StepBytes = pagesPerStep * l.PageBytes
	return l
}
