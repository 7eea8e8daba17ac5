package mvcc

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// KeysHash is the result of HashAt.
type KeysHash struct {
	Hash uint32
	// Revision is the last revision that the hash covers. CompactRevision and Newest are the
	// compaction revision and the latest revision at the time of the call.
	Revision, CompactRevision, Newest int64
}

// HashScope selects the revisions that HashAt includes.
type HashScope int

const (
	// HashHistory includes all revisions that have not been compacted. Stores with the same
	// content, revision and compaction revision have the same hash.
	HashHistory HashScope = iota
	// HashRetained includes only what a compaction at the given revision would retain: the keys as
	// of that revision, and the tombstones written at it. The hash is therefore the same before and
	// after that compaction, and on stores with different compaction revisions.
	HashRetained
)

// HashAt returns the CRC-32C of the stored records up to rev, or up to the latest revision if rev
// is 0. The result depends neither on attribution nor on how far pruning has progressed. HashAt
// reads a snapshot, so it does not block writes. It needs memory for one record, plus a small
// amount per key if the index is partial or on disk. It is safe for concurrent use.
func (s *State) HashAt(ctx context.Context, rev int64, of HashScope) (h KeysHash, err error) {
	c, snapshot := s.pin()
	defer func() { err = errors.Join(err, snapshot.Close()) }()
	h = KeysHash{Revision: rev, CompactRevision: c.meta.compacted, Newest: c.meta.revision}
	switch {
	case rev > 0 && rev < h.CompactRevision:
		return h, ErrCompacted
	case rev > h.Newest:
		return h, ErrFutureRev
	case rev == 0:
		h.Revision = h.Newest
	}
	if of == HashRetained {
		c.meta.compacted = max(h.Revision, 0) // changes only the copy
	}
	keys, err := c.cursor(c.meta.compacted, c.meta.compacted < c.disk.horizon)
	if err != nil {
		return h, err
	}
	defer func() { err = errors.Join(err, keys.close()) }()
	keeps := keys.keeps
	if s.unindexed != nil {
		if keeps, err = keepsOf(ctx, snapshot, c.meta.compacted); err != nil {
			return h, err
		}
	} else if keys.disk != nil && keys.at > 0 {
		if keeps, err = keys.listKept(ctx); err != nil {
			return h, err
		}
	}
	h.Hash, err = hashRecords(ctx, snapshot, max(h.Revision, 0), keeps)
	return h, err
}

// pin returns a copy of the index and a matching Pebble snapshot.
func (s *State) pin() (*State, *pebble.Snapshot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	snapshot := s.db.NewSnapshot()
	return &State{
		db: s.db, live: s.live.copy(), dead: s.dead.copy(), meta: s.meta, counts: new(counts),
		snapshot: snapshot, disk: s.disk,
	}, snapshot
}

// upTo returns iterator bounds for the records up to and including a revision.
func upTo(last int64) *pebble.IterOptions {
	return &pebble.IterOptions{
		LowerBound: []byte{recordPrefix},
		UpperBound: appendRecordKey(nil, Revision{Main: last + 1}),
	}
}

// hashRecords hashes the records up to revision last for which keeps returns true, as if they had
// no attribution and were not compressed.
func hashRecords(
	ctx context.Context, from *pebble.Snapshot, last int64, keeps func(Revision, record) bool,
) (sum uint32, err error) {
	var head, buffer []byte
	n := 0
	err = eachRecord(from, upTo(last), func(rev Revision, r record) error {
		if n++; n%cancelEvery == 0 && ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if !keeps(rev, r) {
			return nil
		}
		if err := r.expand(&buffer); err != nil {
			return err
		}
		r.attribution = nil
		head = appendRecordHead(appendRecordKey(head[:0], rev), rev.Main, r)
		sum = crc32.Update(crc32.Update(sum, castagnoli, head), castagnoli, r.value)
		return nil
	})
	if err != nil {
		return 0, fmt.Errorf("failed to hash the keys: %w", err)
	}
	return sum, nil
}

// keeps reports whether a record survives a compaction at the cursor's revision: it is either newer
// or needed to serve that revision.
func (c *cursor) keeps(rev Revision, r record) bool {
	at := c.at
	if rev.Main > at {
		return true
	}
	if r.tombstone {
		return rev.Main == at
	}
	e := c.get(string(r.key))
	if e == nil {
		return false
	}
	needed, exists := e.at(at)
	return exists && needed == rev
}

// listKept returns the equivalent of keeps for records in ascending order. It passes over the disk
// index once, in key order, whereas keeps would search it for every record.
func (c *cursor) listKept(ctx context.Context) (keeps func(Revision, record) bool, err error) {
	var needed []Revision
	visited := 0
	c.ascend(interval{unbounded: true}, func(e *entry) bool {
		if rev, exists := e.at(c.at); exists {
			needed = append(needed, rev)
		}
		visited++
		return visited%cancelEvery != 0 || ctx.Err() == nil
	})
	slices.SortFunc(needed, Revision.Compare)
	return func(rev Revision, r record) bool {
		if rev.Main > c.at || r.tombstone {
			return rev.Main >= c.at
		}
		for len(needed) > 0 && needed[0].less(rev) {
			needed = needed[1:]
		}
		return len(needed) > 0 && needed[0] == rev
	}, context.Cause(ctx)
}

// keepsOf is the equivalent of cursor.keeps for a partial index. It scans the records up to the
// compaction revision in advance, identifying keys by their hash. The returned function must be
// called for every record, in order.
func keepsOf(ctx context.Context, from *pebble.Snapshot, compacted int64) (
	keeps func(Revision, record) bool, err error,
) {
	it, err := from.NewIter(upTo(max(compacted, 0)))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	newer := make(map[uint64]struct{})
	var kept []bool // in reverse record order
	for ok := it.Last(); ok; ok = it.Prev() {
		if len(kept)%cancelEvery == 0 && ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		rev, err := decodeRecordKey(it.Key())
		if err != nil {
			return nil, err
		}
		value, err := it.ValueAndErr()
		if err != nil {
			return nil, err
		}
		r, err := decodeRecord(value, rev.Main)
		if err != nil {
			return nil, err
		}
		key := xxhash.Sum64(r.key)
		_, superseded := newer[key]
		newer[key] = struct{}{}
		kept = append(kept, rev.Main == compacted && r.tombstone || !superseded && !r.tombstone)
	}
	return func(Revision, record) bool {
		if len(kept) == 0 {
			return true
		}
		last := kept[len(kept)-1]
		kept = kept[:len(kept)-1]
		return last
	}, nil
}
