package index

// merger merges sorted lists of records into index entries.
type merger struct {
	// lists is the remaining input. Each is sorted by key and revision, and later lists hold later
	// revisions.
	lists [][]loadedRecord
	// revs is the buffer for the revisions of one key, oldest first.
	revs []loadedRecord

	// live and dead are the entries for the two trees of the layer, in key order.
	live, dead             []loadedRecord
	superseded, tombstones []GarbageItem // input for Garbage.AddAll
	keyBytes, currentBytes int64         // as in Layer
	// firstChanges is as in builtLayer. It is collected only if withFirstChanges is set.
	firstChanges     []*Entry
	withFirstChanges bool
}

// addToTotals accounts for a key with the given first and latest change.
func (m *merger) addToTotals(first, latest *Entry) {
	m.keyBytes += int64(len(latest.Key))
	if !latest.Dead() {
		m.currentBytes += latest.SizeBytes()
	}
	if m.withFirstChanges {
		m.firstChanges = append(m.firstChanges, first)
	}
}

// run consumes the lists, one key at a time.
func (m *merger) run() {
	for {
		lowest, unique := m.lowestList()
		if lowest < 0 {
			return
		}
		next := m.lists[lowest][0]
		rest := m.lists[lowest][1:]
		hasOneRevision := unique && (len(rest) == 0 || rest[0].compareKey(next) != 0)
		if hasOneRevision && next.plain {
			// The common case needs no history, so the record's entry is complete.
			m.live = append(m.live, next)
			m.lists[lowest] = rest
			m.addToTotals(next.Entry, next.Entry)
			continue
		}
		m.revs = m.revs[:0]
		for i, list := range m.lists {
			n := 0
			for n < len(list) && list[n].compareKey(next) == 0 {
				n++
			}
			m.revs = append(m.revs, list[:n]...)
			m.lists[i] = list[n:]
		}
		m.join()
	}
}

// lowestList returns the position of the list that has the lowest remaining key, or -1 if all lists
// are empty, and whether no other list has that key.
func (m *merger) lowestList() (lowest int, unique bool) {
	lowest = -1
	for i, list := range m.lists {
		if len(list) == 0 {
			continue
		}
		order := -1 // the first nonempty list has the lowest key so far
		if lowest >= 0 {
			order = list[0].compareKey(m.lists[lowest][0])
		}
		switch {
		case order < 0:
			lowest = i
			unique = true
		case order == 0:
			unique = false
		}
	}
	return lowest, unique
}

// join builds the index entry for the revisions in m.revs.
func (m *merger) join() {
	newest := m.revs[len(m.revs)-1]
	e := newest.Entry
	m.addToTotals(m.revs[0].Entry, e)
	// Reallocate the entry. The original is surrounded by entries that become garbage, and would
	// keep their memory from being reused.
	if len(m.revs) > 1 {
		newest.Entry = &Entry{
			Key: e.Key, Main: e.Main, Sub: e.Sub, Create: e.Create, Version: e.Version,
			sized: e.sized, more: e.more,
		}
		newest.value.Store(e.value.Load())
	}
	var list []OlderRevision
	for i, r := range m.revs {
		isSuperseded := i < len(m.revs)-1
		// As in a Writer, a put becomes garbage with the next change of its key. A tombstone does
		// one revision after its own, because a watch may start at the compaction revision.
		if r.Dead() {
			m.tombstones = append(m.tombstones, r.GarbageAt(r.Main+1))
		} else if isSuperseded {
			m.superseded = append(m.superseded, r.GarbageAt(m.revs[i+1].Main))
		}
		if isSuperseded {
			list = append(list, OlderRevision{Main: r.Main, Sub: r.Sub, Dead: r.Dead()})
		}
	}
	if list != nil {
		newest.more = &history{lease: e.Lease(), older: list}
	}
	if newest.Dead() {
		m.dead = append(m.dead, newest)
	} else {
		m.live = append(m.live, newest)
	}
}
