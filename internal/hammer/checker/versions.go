package checker

import (
	"cmp"
	"slices"
	"time"
)

// witness is the operation or watch event that provides evidence of a version.
type witness struct {
	op    *Operation // nil for an event
	event *Event
	watch int
}

func (w witness) operation() Operation {
	if w.op != nil {
		return *w.op
	}
	return w.event.operation(w.watch)
}

// rank reports how directly w proves that a version exists; lower is better. It is 0 for the write
// that created the version, 1 for another operation that observed it, and 2 for a watch event.
func (w witness) rank() int {
	switch {
	case w.op == nil:
		return 2
	case w.op.wrote():
		return 0
	}
	return 1
}

// knownVersion is a version and its witness.
type knownVersion struct {
	Version
	witness
}

// table holds the distinct known versions of each key, in revision order.
type table struct {
	all []knownVersion
	// first[key] is the index in all of the key's first version. It has a sentinel at the end.
	first []int
	// deletes holds, for each key, the earliest call time of a delete without a response.
	deletes map[uint32]time.Duration
	// watches lists the watches that received every change, including deletes, up to their last
	// event.
	watches []Watch
	// effects maps each write that got no response, but is known to have been applied, to a key
	// version that proves this.
	effects map[*Operation]knownVersion
}

// proof returns the operations that prove that a version exists.
func (t *table) proof(v knownVersion) []Operation {
	if v.op != nil && v.op.Outcome == Unknown { // inferred from another key of the same write
		return []Operation{*v.op, t.effects[v.op].operation()}
	}
	return []Operation{v.operation()}
}

func (t *table) of(key uint32) []knownVersion {
	if int(key)+1 >= len(t.first) {
		return nil
	}
	return t.all[t.first[key]:t.first[key+1]]
}

// at returns the last known version of a key at or before revision. It returns false if there is
// none.
func (t *table) at(key uint32, revision int64) (knownVersion, bool) {
	versions := t.of(key)
	n, _ := slices.BinarySearchFunc(versions, revision+1, func(v knownVersion, r int64) int {
		return cmp.Compare(v.Revision, r)
	})
	if n == 0 {
		return knownVersion{}, false
	}
	return versions[n-1], true
}

// maybeDeleted reports whether a delete without a response could have removed key before the given
// time and revision without any watcher noticing.
func (t *table) maybeDeleted(key uint32, before time.Duration, revision int64) bool {
	call, ok := t.deletes[key]
	return ok && call <= before && !slices.ContainsFunc(t.watches, func(w Watch) bool {
		return w.From <= key && key < w.To && len(w.Events) > 0 &&
			revision <= w.Events[len(w.Events)-1].Revision
	})
}

// versions builds the table of versions from the writes, the reads and the watch events. It checks
// that writes and revisions correspond one to one, and that a key has one value per revision.
func (h *History) versions() (*table, *Violation) {
	t := &table{
		deletes: map[uint32]time.Duration{}, watches: h.Watches,
		effects: map[*Operation]knownVersion{},
	}
	for o := range h.all() {
		t.take(o)
	}
	for i := range h.Watches {
		for j := range h.Watches[i].Events {
			e := &h.Watches[i].Events[j]
			t.all = append(t.all, knownVersion{e.Version, witness{event: e, watch: i}})
		}
	}
	found := h.sort(t)
	if found == nil {
		found = h.oneWriteEach(t.all)
	}
	if v := h.writtenOnce(t); found == nil {
		found = v
	}
	if rest := t.unseen(); len(rest) > 0 {
		t.all = append(t.all, rest...)
		if v := h.sort(t); found == nil {
			found = v
		}
	}
	return t, found
}

// sort sorts and deduplicates the versions, and checks for two values of a key at one revision.
func (h *History) sort(t *table) (found *Violation) {
	slices.SortFunc(t.all, func(a, b knownVersion) int {
		return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Revision, b.Revision),
			cmp.Compare(a.Value, b.Value), cmp.Compare(a.rank(), b.rank()))
	})
	for i := 1; i < len(t.all) && found == nil; i++ {
		a, b := t.all[i-1], t.all[i]
		if a.Key == b.Key && a.Revision == b.Revision && a.Value != b.Value {
			found = h.violation("revisions", append(t.proof(a), t.proof(b)...),
				"%s has two different values at revision %d", h.name(a.Key), a.Revision)
		}
	}
	t.all = slices.CompactFunc(t.all, func(a, b knownVersion) bool {
		return a.Key == b.Key && a.Revision == b.Revision
	})
	t.first = t.first[:0]
	for i, v := range t.all {
		for len(t.first) <= int(v.Key) {
			t.first = append(t.first, i)
		}
	}
	t.first = append(t.first, len(t.all))
	return found
}

// writtenOnce fills in t.effects, and checks for a write without a response that was applied twice.
// A write with a response is checked against the revision in that response.
func (h *History) writtenOnce(t *table) (found *Violation) {
	for _, v := range t.all {
		w := h.written(v.Value)
		if w == nil || w.Outcome != Unknown {
			continue
		}
		before, again := t.effects[w]
		if !again {
			t.effects[w] = v
		} else if before.Revision != v.Revision && found == nil {
			found = h.violation("revisions", []Operation{*w, before.operation(), v.operation()},
				"a write was applied twice, at revisions %d and %d",
				before.Revision, v.Revision)
		}
	}
	return found
}

// unseen returns the unobserved versions that the writes in t.effects must also have created,
// because a write is atomic.
func (t *table) unseen() (rest []knownVersion) {
	for w, seen := range t.effects {
		for key := w.From; key < w.To && w.Kind != Delete; key++ {
			if v, ok := t.at(key, seen.Revision); !ok || v.Revision != seen.Revision {
				rest = append(rest, knownVersion{
					Version{key, Value(w.Client, w.Number, key-w.From), seen.Revision},
					witness{op: w},
				})
			}
		}
	}
	return rest
}

func (t *table) take(o *Operation) {
	if o.Outcome == Unknown && o.Kind == Delete {
		for key := o.From; key < o.To; key++ {
			if call, ok := t.deletes[key]; !ok || o.Call < call {
				t.deletes[key] = o.Call
			}
		}
	}
	for _, seen := range o.Seen {
		t.all = append(t.all, knownVersion{seen, witness{op: o}})
		if o.Kind == Delete && o.wrote() {
			t.all = append(t.all, knownVersion{Version{seen.Key, 0, o.Revision}, witness{op: o}})
		}
	}
	if o.wrote() && o.Kind != Delete {
		for key := o.From; key < o.To; key++ {
			t.all = append(t.all, knownVersion{
				Version{key, Value(o.Client, o.Number, key-o.From), o.Revision}, witness{op: o},
			})
		}
	}
}

// oneWriteEach checks for a revision that is shared by two writes.
func (h *History) oneWriteEach(all []knownVersion) *Violation {
	byRevision := make([]int32, len(all)) // indexes are faster to sort than versions
	for i := range byRevision {
		byRevision[i] = int32(i)
	}
	slices.SortFunc(byRevision, func(a, b int32) int {
		return cmp.Or(cmp.Compare(all[a].Revision, all[b].Revision), cmp.Compare(a, b))
	})
	for i := 1; i < len(byRevision); i++ {
		a, b := all[byRevision[i-1]], all[byRevision[i]]
		if a.Revision != b.Revision || a.Value>>partBits == b.Value>>partBits && a.Value != 0 {
			continue
		}
		if a.Value == 0 && b.Value == 0 && (a.op == b.op || a.op == nil || b.op == nil) {
			continue // a delete of several keys
		}
		return h.violation("revisions", []Operation{a.operation(), b.operation()},
			"two writes have revision %d", a.Revision)
	}
	return nil
}
