package historyindex

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
)

// listedBytes is the memory of one of listedChanges.changes, with the spare capacity.
const listedBytes = 32

// listedChanges are all discarded changes in the revisions [from, next), in order.
type listedChanges struct {
	from, next int64
	changes    []mvcc.Revision
}

// Changes is like that of the store. of must select the Reader's keys, and all kinds of changes.
func (r *Reader) Changes(
	of mvcc.Selection, from, to int64, limit int,
) (changes []mvcc.Revision, next int64, err error) {
	if from <= r.oldest && r.oldest > 1 {
		return nil, 0, mvcc.ErrCompacted
	}
	if from > r.compacted || from > to {
		changes, next, err = r.Store.Changes(of, from, to, limit)
		return changes, next, r.checkStore(err)
	}
	if from < r.listed.from || from >= r.listed.next {
		if r.listed, err = r.listDiscarded(from); err != nil {
			return nil, 0, err
		}
	}
	of.Compacted = true
	changes, next, err = r.Store.Changes(of, from, min(to, r.listed.next-1), limit)
	if err := r.checkStore(err); err != nil {
		return nil, 0, err
	}
	discarded := r.listed.changes[countBefore(r.listed.changes, from):]
	if len(discarded) > limit {
		next = min(next, discarded[limit-1].Main+1)
	}
	changes = slices.Concat(changes[:countBefore(changes, next)],
		discarded[:countBefore(discarded, next)])
	slices.SortFunc(changes, mvcc.Revision.Compare)
	return slices.Compact(changes), next, nil // the store also lists what it has not pruned yet
}

// countBefore returns the number of sorted changes that precede a revision.
func countBefore(changes []mvcc.Revision, revision int64) int {
	n, _ := slices.BinarySearchFunc(changes, mvcc.Revision{Main: revision}, mvcc.Revision.Compare)
	return n
}

// listDiscarded lists the discarded changes of as many revisions as fit into memory.
func (r *Reader) listDiscarded(from int64) (listedChanges, error) {
	l := listedChanges{from: from, next: r.compacted + 1}
	limit := int(r.Limits.WindowBytes/listedBytes) + 1
	end := &version{Revision: mvcc.Revision{Main: l.next}}
	cutAt := 2 * limit
	err := r.scan(changesFrom(mvcc.Revision{Main: from}, l.next), func() *version { return end },
		func(v *version) {
			l.changes = append(l.changes, v.Revision)
			if len(l.changes) < cutAt {
				return
			}
			slices.SortFunc(l.changes, mvcc.Revision.Compare)
			end.Main = l.changes[limit-1].Main + 1 // a revision is never split
			l.changes = l.changes[:countBefore(l.changes, end.Main)]
			cutAt = 2 * len(l.changes)
		})
	slices.SortFunc(l.changes, mvcc.Revision.Compare)
	l.next = end.Main
	return l, err
}

// changesFrom selects the changes from the first one up to the revision before next, in order.
func changesFrom(first mvcc.Revision, next int64) query {
	return query{
		after:   first.Main - 1,
		selects: func(v *version) bool { return !v.Less(first) && v.Main < next },
		compare: compareRevisions,
		floor: func(p *partSummary) *version {
			if p.maxMain < first.Main || p.minMain >= next {
				return nil
			}
			return &version{Revision: mvcc.Revision{Main: p.minMain}}
		},
	}
}

func compareRevisions(a, b *version) int { return a.Compare(b.Revision) }

// Events is like that of the store, for changes that Changes has listed.
func (r *Reader) Events(
	changes []mvcc.Revision, maxBytes int,
) (events []mvcc.Event, n int, err error) {
	for sizeBytes := 0; n < len(changes) && sizeBytes < maxBytes; {
		next, read, err := r.nextEvents(changes[n:], maxBytes-sizeBytes)
		if err != nil {
			return nil, 0, err
		}
		for _, e := range next {
			sizeBytes += e.SizeBytes()
		}
		events = append(events, next...)
		n += read
	}
	return events, n, nil
}

// nextEvents reads the first change from the index, or else the first ones that the store has.
func (r *Reader) nextEvents(changes []mvcc.Revision, maxBytes int) ([]mvcc.Event, int, error) {
	kept := 0
	for kept < len(changes) && !r.isDiscarded(changes[kept]) {
		kept++
	}
	if kept > 0 {
		events, n, err := r.Store.Events(changes[:kept], maxBytes)
		if err = r.checkStore(err); errors.Is(err, mvcc.ErrCompacted) {
			err = fmt.Errorf("%w: it lacks a change from revision %d on", ErrUnusable,
				changes[0].Main)
		}
		return events, n, err
	}
	wanted := &version{Revision: changes[0]}
	i, found := slices.BinarySearchFunc(r.events.versions, wanted, compareRevisions)
	if !found {
		var err error
		r.events, err = r.load(changesFrom(changes[0], changes[len(changes)-1].Main+1))
		if err != nil {
			return nil, 0, err
		}
		i, found = slices.BinarySearchFunc(r.events.versions, wanted, compareRevisions)
		if !found {
			return nil, 0, fmt.Errorf("%w: a part has been replaced", ErrUnusable)
		}
	}
	v := r.events.versions[i]
	event := mvcc.Event{
		Revision: v.Revision, Deleted: v.deleted, KV: v.keyValue(),
		Attribution: string(v.attribution),
	}
	return []mvcc.Event{event}, 1, nil
}

func (r *Reader) isDiscarded(change mvcc.Revision) bool {
	_, found := slices.BinarySearchFunc(r.listed.changes, change, mvcc.Revision.Compare)
	return found
}

// load is collect with all values.
func (r *Reader) load(q query) (window, error) {
	w, err := r.collect(q)
	if err == nil {
		err = r.loadValues(w.versions)
	}
	if err != nil {
		return window{}, err
	}
	return w, nil
}

// replacedValues are the discarded puts from first on, in the order of compareReplaced.
type replacedValues struct {
	window
	first *version // nil if nothing has been loaded
	// last is the last revision whose replaced values were selected.
	last int64
}

func (w *replacedValues) covers(v *version) bool {
	return w.first != nil && compareReplaced(v, w.first) >= 0 && v.until <= w.last &&
		(w.next == nil || compareReplaced(v, w.next) < 0)
}

func compareReplaced(a, b *version) int {
	return cmp.Or(cmp.Compare(a.until, b.until), bytes.Compare(a.key, b.key))
}

// Previous is like that of the store, for a key that the next revision has changed.
func (r *Reader) Previous(key []byte, revision int64) (*mvccpb.KeyValue, error) {
	if revision >= r.compacted {
		kv, err := r.Store.Previous(key, revision)
		return kv, r.checkStore(err)
	}
	wanted := &version{key: bytes.Clone(key), until: revision + 1}
	// The changes of a transaction come in any order, so a window starts with its first key. Those
	// of a large deletion do not fit into one window, but are in key order.
	starts := []*version{{until: wanted.until}, wanted}
	if w := &r.replaced; w.first != nil && w.first.until == wanted.until {
		starts = starts[1:]
	}
	for ; !r.replaced.covers(wanted); starts = starts[1:] {
		// The changes that were listed last are those whose previous values will be requested.
		last := max(r.listed.next-1, wanted.until)
		w, err := r.load(replacedFrom(starts[0], last))
		if err != nil {
			return nil, err
		}
		r.replaced = replacedValues{window: w, first: starts[0], last: last}
	}
	i, found := slices.BinarySearchFunc(r.replaced.versions, wanted, compareReplaced)
	if !found {
		return nil, nil
	}
	return r.replaced.versions[i].keyValue(), nil
}

// replacedFrom selects the values that the revisions up to last have replaced, from first on.
func replacedFrom(first *version, last int64) query {
	return query{
		after: first.until - 1,
		selects: func(v *version) bool {
			return v.isValueAt(v.until-1) && v.until <= last && compareReplaced(v, first) >= 0
		},
		compare: compareReplaced,
		floor: func(p *partSummary) *version {
			if compareReplaced(&version{until: p.maxUntil, key: p.lastKey}, first) < 0 ||
				p.minUntil > last {
				return nil
			}
			return &version{until: p.minUntil, key: p.firstKey}
		},
	}
}
