package mvcc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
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
// reads a snapshot, so it does not block writes. It needs a bounded amount of memory. It is safe
// for concurrent use.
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
	h.Hash, err = c.hashRecords(ctx, max(h.Revision, 0))
	if err != nil {
		return h, fmt.Errorf("failed to hash the keys: %w", err)
	}
	return h, nil
}

// pin returns a copy of the index and a matching Pebble snapshot.
func (s *State) pin() (*State, pebbledb.Snapshot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	snapshot := s.db.NewSnapshot()
	return &State{
		db: s.db, layer: s.layer.copy(), frozen: s.frozen, disk: s.disk, meta: s.meta,
		counts: new(counts), snapshot: snapshot, cache: s.cache, readers: s.readers,
		indexBytes: s.indexBytes,
	}, snapshot
}

// upTo returns iterator bounds for the records up to and including a revision.
func upTo(last int64) pebbledb.Bounds {
	return pebbledb.Bounds{
		Lower: []byte{recordPrefix},
		Upper: appendRecordKey(nil, Revision{Main: last + 1}),
	}
}

// hashRecords hashes the records up to revision last that have survived the compaction, as if they
// had no attribution and were not compressed. s must be pinned.
func (s *State) hashRecords(ctx context.Context, last int64) (sum uint32, err error) {
	var head, buffer []byte
	n, compacted := 0, max(s.meta.compacted, 0)
	if last < compacted {
		return 0, nil
	}
	add := func(rev Revision, r record) error {
		if n++; n%cancelEvery == 0 && ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err := r.expand(&buffer); err != nil {
			return err
		}
		r.attribution = nil
		head = appendRecordHead(appendRecordKey(head[:0], rev), rev.Main, r)
		sum = crc32.Update(crc32.Update(sum, castagnoli, head), castagnoli, r.value)
		return nil
	}
	var retained revisionSet
	for from := int64(0); from <= compacted; {
		retained, from, err = s.retained(ctx, from)
		if err == nil {
			err = s.eachRetained(retained, add)
		}
		if err != nil {
			return 0, err
		}
	}
	bounds := upTo(last)
	bounds.Lower = appendRecordKey(nil, Revision{Main: compacted})
	err = eachRecord(s.snapshot.Reader, bounds, func(rev Revision, r record) error {
		if rev.Main == compacted && !r.tombstone && !retained.has(rev) {
			return nil // its own transaction has replaced it
		}
		return add(rev, r)
	})
	return sum, err
}

// retained returns the records of the keys that existed at the compaction revision, as far as their
// revisions are in [from, end). It lowers end until the set fits into memory. from must be a
// multiple of tileRevisions, and so is end. s must be pinned.
func (s *State) retained(ctx context.Context, from int64) (set revisionSet, end int64, err error) {
	at, maxTiles := s.meta.compacted, int(s.limits().hashBytes/tileBytes)
	tiles := (max(at, 0)-from)/tileRevisions + 1
	end = from + tiles*tileRevisions
	if at <= 0 {
		return nil, end, nil
	}
	set = make(revisionSet)
	visited := 0
	err = s.ascendAt(interval{unbounded: true}, at, false, func(e *entry) bool {
		if rev, exists := e.at(at); exists && from <= rev.Main && rev.Main < end {
			set.add(rev)
		}
		for len(set) > maxTiles && tiles > 1 {
			tiles /= 2
			end = from + tiles*tileRevisions
			set.deleteFrom(end)
		}
		visited++
		return visited%cancelEvery != 0 || ctx.Err() == nil
	})
	return set, end, cmp.Or(err, context.Cause(ctx))
}

// eachRetained calls visit for the records in a set that precede the compaction revision, in order.
func (s *State) eachRetained(set revisionSet, visit func(Revision, record) error) error {
	records, err := newRecordReader(s.snapshot.Reader)
	if err != nil {
		return err
	}
	defer records.Close()
	for rev := range set.sorted() {
		if rev.Main == s.meta.compacted {
			break
		}
		value, err := records.read(rev)
		if errors.Is(err, errRevisionPruned) {
			continue // the hash then differs from the other members', which raises the alarm
		} else if err != nil {
			return err
		}
		r, err := decodeRecord(value, rev.Main)
		if err == nil {
			err = visit(rev, r)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
