package mvcc

const (
	// indexKeyBytes and indexRevisionBytes estimate the memory of a key, without its name, and of
	// an older revision.
	indexKeyBytes      = 100
	indexRevisionBytes = 100
)

// layer is the in-memory index of the changes in a range of revisions. An entry has the changes of
// its key in that range only; earlier ones are in lower layers or in the disk index.
type layer struct {
	// live and dead hold the keys whose last change is a put and a delete. No key is in both.
	live, dead *tree
	// replaced holds the keys of live and dead that existed before the layer's first revision. Only
	// the keys of its entries matter.
	replaced *tree
	// keyBytes is the total length of the keys in live and dead.
	keyBytes int64
	// currentBytes is the effect of the changes on the logical size of the existing keys.
	currentBytes int64
}

func newLayer() layer { return layer{live: newTree(), dead: newTree(), replaced: newTree()} }

// copy returns a copy-on-write copy.
func (l layer) copy() layer {
	l.live, l.dead, l.replaced = l.live.copy(), l.dead.copy(), l.replaced.copy()
	return l
}

// find returns the entry of an existing or deleted key, or nil, and its tree.
func (l *layer) find(key string) (*entry, *tree) {
	if e := l.live.get(key); e != nil {
		return e, l.live
	}
	return l.dead.get(key), l.dead
}

// weight returns the effect of the changes on the number of existing keys.
func (l *layer) weight() int64 { return int64(l.live.Len() - l.replaced.Len()) }

// weightAt is like weight, for the keys in iv and the changes up to a revision.
func (l *layer) weightAt(iv interval, at int64) int64 {
	weight := int64(l.live.count(iv) - l.replaced.count(iv))
	undo := func(e *entry) bool {
		if e.existedAt(at) || !e.reaches(at) && l.replaced.get(e.key) != nil {
			weight++
		}
		if !e.dead() {
			weight--
		}
		return true
	}
	l.live.ascendChanged(iv, at+1, undo)
	l.dead.ascendChanged(iv, at+1, undo)
	return weight
}

// entryBytes estimates the memory of the entries, without their older revisions.
func (l *layer) entryBytes() int64 {
	return int64(l.live.Len()+l.dead.Len())*indexKeyBytes + l.keyBytes
}

// frozenLayer is a layer that no longer changes, because Spill is writing it to disk.
type frozenLayer struct {
	layer
	// horizon is its last revision.
	horizon int64
	// garbage is the number of items at the front of the garbage queues that its changes added.
	garbage int
}

// isLayered reports whether any part of the index is outside the active layer.
func (s *State) isLayered() bool { return s.frozen != nil || s.disk.horizon > 0 }

// layers returns the layers in memory, newest first.
func (s *State) layers() []*layer {
	if s.frozen == nil {
		return []*layer{&s.layer}
	}
	return []*layer{&s.layer, &s.frozen.layer}
}

// findInMemory returns the entry that has the last change of key at or before a revision, or nil if
// that change is not in memory.
func (s *State) findInMemory(key string, at int64) *entry {
	if e, _ := s.layer.find(key); e != nil && e.reaches(at) {
		return e
	}
	if s.frozen != nil {
		if e, _ := s.frozen.find(key); e != nil && e.reaches(at) {
			return e
		}
	}
	return nil
}

// findAt is like findInMemory, but also searches the disk index. s must be pinned or locked.
func (s *State) findAt(key string, at int64) (*entry, error) {
	if e := s.findInMemory(key, at); e != nil {
		return e, nil
	}
	return s.disk.find(s.source(), s.cache, key, at)
}

// keyCount returns the number of existing keys.
func (s *State) keyCount() int64 {
	keys := s.disk.weight() + s.layer.weight()
	if s.frozen != nil {
		keys += s.frozen.weight()
	}
	return keys
}
