package simdisk

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
)

// change is a change of directory entries that is not durable yet.
type change struct {
	kind changeKind
	// dir and name locate the entry. For a rename, they are the source.
	dir  *node
	name string
	// to and newName are the destination of a rename.
	to      *node
	newName string
	// node is the entry's target.
	node *node
	// lazy removals are not made durable by a directory sync.
	lazy bool
}

type changeKind uint8

const (
	linked changeKind = iota
	unlinked
	renamed
)

func (c change) touches(dir *node) bool { return c.dir == dir || c.kind == renamed && c.to == dir }

// persist applies c to the durable entries.
func (c change) persist() {
	switch c.kind {
	case linked:
		c.dir.durable[c.name] = c.node
	case unlinked:
		if c.dir.durable[c.name] == c.node {
			delete(c.dir.durable, c.name)
		}
	case renamed:
		if c.dir.durable[c.name] == c.node {
			delete(c.dir.durable, c.name)
		}
		c.to.durable[c.newName] = c.node
	}
}

// syncDir makes the pending changes of dir durable. The caller must hold mu.
func (f *FS) syncDir(dir *node) {
	rest := f.pending[:0]
	for _, c := range f.pending {
		switch {
		case !c.touches(dir):
			rest = append(rest, c)
		case c.lazy:
			// Drop the change. A lazy removal frees the name for a later entry, but never becomes
			// durable on its own.
		default:
			c.persist()
		}
	}
	clear(f.pending[len(rest):])
	f.pending = rest
}

// Loss specifies how much unsynced data a crash loses. The zero value loses all of it, the worst
// case for a disk that honors syncs.
type Loss struct {
	// DataPercent is the probability, from 0 to 100, that a dirty sector survives.
	DataPercent int
	// EntryPercent is the probability, from 0 to 100, that a pending directory change survives.
	EntryPercent int
	// Ordered keeps only a prefix of the directory changes, as a journal does. EntryPercent still
	// applies to each change.
	Ordered bool
}

// KeepAll models a process crash instead of a power loss: nothing is lost.
var KeepAll = Loss{DataPercent: 100, EntryPercent: 100}

// DrawLoss returns a random, typical crash outcome.
func DrawLoss(rng *rand.Rand) Loss {
	switch rng.IntN(4) {
	case 0:
		return Loss{}
	case 1:
		return KeepAll
	default:
		return Loss{
			DataPercent: rng.IntN(101), EntryPercent: rng.IntN(101), Ordered: rng.IntN(2) == 0,
		}
	}
}

// Crash returns the file system as the next boot finds it: entirely durable, with the same options
// and no locks. The order of random draws depends only on the operations and the file names, so the
// same history and source give the same result. f remains usable, but later writes to it do not
// affect the new file system.
func (f *FS) Crash(rng *rand.Rand, loss Loss) *FS {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.pending {
		if c.lazy {
			continue
		}
		if rng.IntN(100) < loss.EntryPercent {
			c.persist()
		} else if loss.Ordered {
			break
		}
	}
	f.pending = nil
	out := &FS{opts: f.opts, locked: map[string]bool{}}
	c := cloner{
		survives: func() bool { return rng.IntN(100) < loss.DataPercent },
		done:     map[*node]*node{},
		fs:       out,
	}
	out.root = c.clone(f.root)
	return out
}

// cloner copies a tree and preserves hard links.
type cloner struct {
	survives func() bool
	done     map[*node]*node
	fs       *FS
}

func (c *cloner) clone(n *node) *node {
	if out := c.done[n]; out != nil {
		out.names++
		return out
	}
	var out *node
	if !n.isDir() {
		out = n.afterCrash(c.survives)
		c.fs.usedBytes += int64(len(out.data))
	} else {
		out = newDir()
		for _, name := range slices.Sorted(maps.Keys(n.durable)) {
			child := c.clone(n.durable[name])
			out.children[name] = child
			out.durable[name] = child
		}
	}
	out.names = 1
	c.done[n] = out
	return out
}

// FlipBit inverts one bit of a file, in both the visible and the durable contents. bit counts from
// the start of the file.
func (f *FS) FlipBit(name string, bit int64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	n, err := f.lookup("flip a bit of", name)
	if err != nil {
		return err
	}
	at := int(bit / 8)
	if n.isDir() || bit < 0 || at >= len(n.data) {
		return pathError("flip a bit of", name, fmt.Errorf("bit %d is outside the file's %d bytes",
			bit, len(n.data)))
	}
	if n.shared {
		n.data, n.shared = slices.Clone(n.data), false
	}
	mask := byte(1) << (bit % 8)
	n.data[at] ^= mask
	if old := n.before[at/SectorSizeBytes]; at%SectorSizeBytes < len(old) {
		old[at%SectorSizeBytes] ^= mask
	}
	return nil
}
