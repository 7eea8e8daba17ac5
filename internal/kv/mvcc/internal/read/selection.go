package read

import (
	"context"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/util/arena"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// selection is the result of the first phase of a read: the revisions to return, and where their
// values are.
type selection struct {
	// revision is the latest revision, and at is the one that is read.
	revision, at int64
	// matches is in key order, until narrow sorts it or a descending Scan reverses it.
	matches []index.Match
	// count is the number of keys in the range, including those that are not among the matches.
	count int64
	// noValues is set if the read needs no values.
	noValues bool

	from    pebbledb.Reader
	readers int // see Source.Readers
	// tables, if set, keeps a large read out of the block cache.
	tables *pebbledb.TableList
	// storeBytes is the logical size of the database.
	storeBytes int64
	// snapshot keeps the records from being pruned. It is zero for a short read and for the writer.
	snapshot pebbledb.Snapshot
	// unwritten is Source.Unwritten for the writer, and nil for other readers.
	unwritten map[record.Revision][]byte
	// cache, if set, counts the reads from Pebble, from which the member sizes its caches.
	cache *index.Cache
	// memory, if set, is charged for the pairs that fetch loads.
	memory *budget.Reservation
	// arena, if set, holds the pairs that fetch loads from Pebble.
	arena *arena.Arena
	// chargedBytes is the total that fetch has charged to memory.
	chargedBytes int64

	// transient is set if entries may have been created from the disk index for this read. No later
	// read would find a value that is cached in such an entry.
	transient bool
	// horizon is that of the disk index, if the read is of one key whose latest change is there. It
	// is 0 otherwise.
	horizon int64
}

// isLatest reports whether each match is the latest revision of its key.
func (s *selection) isLatest() bool {
	for _, m := range s.matches {
		if !m.IsLatest() {
			return false
		}
	}
	return true
}

// release closes the snapshot, if there is one. It ignores an error, which would not affect the
// pairs that have been read.
func (s *selection) release() {
	if !s.snapshot.IsZero() {
		_ = s.snapshot.Close()
	}
}

// fetch loads the pairs of the matches from the cache or from Pebble. Without a snapshot, it
// returns record.ErrPruned if a compaction has removed one since it was selected.
func (s *selection) fetch(ctx context.Context) ([]*mvccpb.KeyValue, error) {
	if err := s.charge(ctx); err != nil {
		return nil, err
	}
	pairs := make([]mvccpb.KeyValue, len(s.matches)) // one allocation for all
	kvs := make([]*mvccpb.KeyValue, len(s.matches))
	decode := func(i int, encoded []byte) error {
		m := s.matches[i]
		r, err := record.DecodeCopy(encoded, m.Rev.Main, s.arena)
		if err != nil {
			return err
		}
		r.Fill(kvs[i], m.Rev.Main)
		if s.noValues { // the record was read for the metadata of a superseded revision
			kvs[i].Key = []byte(m.Key) // the decoded key would keep the whole record in memory
			kvs[i].Value = nil
		}
		return s.chargeLoaded(ctx, m, kvs[i])
	}
	var missing []int // positions of the values that only Pebble has
	for i, m := range s.matches {
		if i%index.CancelEvery == index.CancelEvery-1 && ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		kvs[i] = &pairs[i]
		if value, ok := s.valueInMemory(m); ok {
			m.Fill(kvs[i], value)
			continue
		}
		encoded := s.unwritten[m.Rev]
		if encoded == nil {
			missing = append(missing, i)
			continue
		}
		if err := decode(i, encoded); err != nil {
			return nil, err
		}
	}
	s.listTables(int64(len(missing)))
	return kvs, s.eachRecord(ctx, missing, decode)
}

// listTables sets s.tables for a read of a number of records.
func (s *selection) listTables(records int64) {
	if records > fewKeys {
		// Each record may need a block of its own. The member grows the cache for reads that recur,
		// so a cache of half of the database serves every read.
		readBytes := min(records*pebbledb.BlockBytes, s.storeBytes/4)
		s.tables = s.from.ListTables(record.UpTo(s.at), readBytes)
	}
}

// valueInMemory returns the value to return for a match, if the read does not need its record. A
// superseded revision always needs it, because the index lacks its metadata.
func (s *selection) valueInMemory(m index.Match) (value []byte, ok bool) {
	if !m.IsLatest() {
		return nil, false
	}
	if s.noValues {
		return nil, true
	}
	if cached := m.CachedValue(); cached != nil {
		return *cached, true
	}
	return nil, false
}

// eachRecord reads the records of the matches at the given positions; see MatchList.ReadRecords.
func (s *selection) eachRecord(
	ctx context.Context, positions []int, visit func(i int, encoded []byte) error,
) error {
	if len(positions) == 0 {
		return nil
	}
	if s.cache != nil {
		misses := 0
		for _, i := range positions {
			misses += index.MissesOf(s.matches[i].ValueBytes())
		}
		s.cache.CountMisses(misses)
	}
	list := index.MatchList{Matches: s.matches, From: s.from, Tables: s.tables, Readers: s.readers}
	return list.ReadRecords(ctx, positions, visit)
}

// charge charges the matches to the memory budget, using the sizes in the index.
func (s *selection) charge(ctx context.Context) error {
	if s.memory == nil {
		return nil
	}
	var size int64
	for _, m := range s.matches {
		size += responseBytes(m, s.noValues)
	}
	return s.use(ctx, size)
}

// chargeLoaded charges the value of an older revision, whose size was not known when charge ran.
func (s *selection) chargeLoaded(ctx context.Context, m index.Match, kv *mvccpb.KeyValue) error {
	if m.IsLatest() {
		return nil
	}
	return s.use(ctx, copiesInResponse*int64(len(kv.Value)))
}

// use charges memory, and records the amount for a refund.
func (s *selection) use(ctx context.Context, sizeBytes int64) error {
	if err := s.memory.Use(ctx, sizeBytes); err != nil {
		return err
	}
	s.chargedBytes += sizeBytes
	return nil
}

// keep caches the values of a short read, because they are likely to be read again.
func (s *selection) keep(kvs []*mvccpb.KeyValue) {
	if s.noValues || len(s.matches) > ShortScan {
		return
	}
	mayEvict := len(s.matches) <= fewKeys
	for i, m := range s.matches {
		switch {
		case !m.IsLatest():
			// An entry has a place only for its latest value.
		case s.arena != nil:
			if !s.transient {
				s.cache.KeepCopy(m.Entry, kvs[i].Value)
			}
		case s.horizon > 0:
			s.cache.KeepStored(m.Entry, kvs[i].Value, s.horizon)
		case !s.transient:
			s.cache.Keep(m.Entry, kvs[i].Value, mayEvict)
		}
	}
}
