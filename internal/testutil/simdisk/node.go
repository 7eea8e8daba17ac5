package simdisk

import (
	"maps"
	"slices"
)

// SectorSizeBytes is the unit that a power loss keeps or loses atomically.
const SectorSizeBytes = 512

// node is a file or a directory. All fields are guarded by FS.mu.
type node struct {
	// names is the link count.
	names int

	// children holds a directory's visible entries. It is nil for a file.
	children map[string]*node
	// durable holds the directory entries that are guaranteed to survive a power loss.
	durable map[string]*node

	// data is a file's visible contents.
	data []byte
	// shared is true if another node uses the same bytes, which must then be copied before a write.
	shared bool
	// durableLen is the length that survives a power loss. It never exceeds len(data), because
	// files never shrink.
	durableLen int
	// dirty has a bit for each sector written since the last Sync.
	dirty bits
	// stuck has a bit for each dirty sector that a failed Sync abandoned. It is a subset of dirty.
	stuck bits
	// before holds the durable contents of the dirty sectors that start below durableLen. A missing
	// entry means all zeros.
	before map[int][]byte
}

func newDir() *node {
	return &node{children: map[string]*node{}, durable: map[string]*node{}}
}

func (n *node) isDir() bool { return n.children != nil }

// writeAt changes the content and marks the sectors dirty.
func (n *node) writeAt(p []byte, off int) {
	if len(p) == 0 {
		return
	}
	end := off + len(p)
	first := off / SectorSizeBytes
	if off > len(n.data) { // the gap reads as zeros and is dirty too
		first = len(n.data) / SectorSizeBytes
	}
	for s := first; s <= (end-1)/SectorSizeBytes; s++ {
		n.touch(s)
	}
	if n.shared {
		n.data, n.shared = slices.Clone(n.data), false
	}
	if end > len(n.data) {
		n.grow(end)
	}
	copy(n.data[off:], p)
}

// grow extends the data with zeros.
func (n *node) grow(length int) {
	old := len(n.data)
	if length > cap(n.data) {
		n.data = slices.Grow(n.data, max(length, 2*old)-old)
	}
	n.data = n.data[:length]
	clear(n.data[old:])
}

// touch marks sector s as dirty, and saves its durable contents if it was clean.
func (n *node) touch(s int) {
	n.stuck.clear(s)
	if n.dirty.has(s) {
		return
	}
	n.dirty.set(s)
	start := s * SectorSizeBytes
	if start >= n.durableLen {
		return
	}
	old := n.data[start:min(start+SectorSizeBytes, n.durableLen)]
	if allZero(old) {
		return
	}
	if n.before == nil {
		n.before = map[int][]byte{}
	}
	n.before[s] = slices.Clone(old)
}

// sync makes everything durable except the stuck sectors.
func (n *node) sync() {
	n.durableLen = len(n.data)
	if n.stuck.empty() {
		n.dirty = n.dirty[:0]
		clear(n.before)
		return
	}
	copy(n.dirty, n.stuck)
	maps.DeleteFunc(n.before, func(s int, _ []byte) bool { return !n.stuck.has(s) })
}

// failSync models a failed sync: the dirty sectors stay readable but are never written.
func (n *node) failSync() {
	n.stuck = append(n.stuck[:0], n.dirty...)
}

// afterCrash returns the file as the next boot finds it. It calls survives for each dirty sector in
// ascending order, and finally to decide whether the length survives without its contents.
func (n *node) afterCrash(survives func() bool) *node {
	out := &node{data: n.data, shared: true, durableLen: len(n.data)}
	n.shared = true
	if len(n.data) == n.durableLen && n.dirty.empty() {
		return out
	}
	data := slices.Clone(n.data)
	length := n.durableLen
	for s := range n.dirty.all() {
		start := s * SectorSizeBytes
		end := min(start+SectorSizeBytes, len(data))
		if survives() {
			length = max(length, end)
			continue
		}
		clear(data[start:end])
		copy(data[start:end], n.before[s])
	}
	if length < len(data) && survives() {
		length = len(data)
	}
	out.data, out.shared, out.durableLen = data[:length], false, length
	return out
}

func allZero(p []byte) bool {
	return !slices.ContainsFunc(p, func(b byte) bool { return b != 0 })
}
