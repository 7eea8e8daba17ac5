package read

import (
	"context"
	"errors"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/util/arena"
	"github.com/kvorum/kvorum/internal/util/budget"
)

const (
	// ShortScan is the maximum number of entries that a read collects under the lock. A larger read
	// uses a copy of the trees.
	ShortScan = 1024
	// fewKeys is the maximum number of keys that a read may match for its values to replace others
	// in the cache. A larger scan would evict frequently read values, so it uses only free space.
	fewKeys = 16
	// shortKeyBytes is the length of the longest key that needs no allocation in a get.
	shortKeyBytes = 64
	// maxTries limits the attempts of a read whose records are pruned concurrently. Each retry
	// takes another compaction, so a read that reaches the limit has found a missing record.
	maxTries = 1000
)

// Result is the result of a Range call.
type Result struct {
	// Revision is the latest revision at the time of the read, regardless of the requested
	// revision.
	Revision int64
	KVs      []*mvccpb.KeyValue
	// Count is the number of keys in the range, before the limit and filters are applied.
	Count int64
	// More is true if keys were omitted because of the limit.
	More bool
}

// Range reads keys at the latest or an older revision with etcd's semantics, including limit, sort
// order and target, filters, keys_only and count_only. The request must already be validated. Range
// may run concurrently with a Writer, and sees either all or none of its changes.
//
// The caller may retain the result, but must not modify its values, which the cache shares. If ctx
// has an arena.Arena, the result is valid only until that is freed.
//
// The result is charged to the budget.Reservation in ctx. A get from the cache is charged after it
// is built, because it copies no value. Any other result is charged before its values are loaded,
// except for the values of superseded revisions, whose sizes the index lacks.
func (rd *Reader) Range(ctx context.Context, req *pb.RangeRequest) (*Result, error) {
	memory := budget.FromContext(ctx)
	if r := rd.RangeInMemory(req); r != nil {
		for _, kv := range r.KVs {
			if err := memory.Use(ctx, ResponseBytes(len(kv.Key)+len(kv.Value))); err != nil {
				return nil, err
			}
		}
		return r, nil
	}
	o := optionsOf(req)
	for try := 1; ; try++ {
		found, err := rd.search(ctx, req, &o, memory)
		if err != nil {
			return nil, err
		}
		found.memory = memory
		found.narrow(&o)
		if len(found.matches) > fewKeys {
			found.arena = arena.From(ctx)
		}
		kvs, err := found.fetch(ctx)
		found.release()
		if errors.Is(err, record.ErrPruned) && try < maxTries {
			// After a concurrent compaction, the next search fails or finds newer revisions.
			// The pairs of this attempt are discarded, so they must not count against the next.
			memory.Refund(found.chargedBytes)
			continue
		}
		if err != nil {
			return nil, err
		}
		found.keep(kvs)
		return found.finish(&o, kvs), nil
	}
}

// RangeInMemory is a fast path of Range for reading one key at the latest revision without disk
// access. It returns nil if the request does not qualify. It charges no memory. The caller must not
// modify the value, which the cache shares.
func (rd *Reader) RangeInMemory(req *pb.RangeRequest) *Result {
	o := optionsOf(req)
	if o.plan() != getLatest {
		return nil
	}
	return rd.get(req.Key)
}

// get implements the plan getLatest. It returns nil if the key or its value is not in memory.
func (rd *Reader) get(key []byte) *Result {
	s := rd.current
	rd.mu.RLock()
	revision := s.Meta.Revision
	e := s.Active.Existing(string(key))
	known := true
	if e == nil && s.IsLayered() {
		e, known = s.ExistingInMemory(string(key))
	}
	rd.mu.RUnlock()
	if !known {
		return nil
	}
	if e == nil {
		s.Ranges.Add(1)
		return &Result{Revision: revision}
	}
	value := e.CachedValue()
	if value == nil {
		return nil
	}
	s.Ranges.Add(1)
	r := new(struct { // one allocation instead of four, unless the key is long
		Result
		kv  mvccpb.KeyValue
		kvs [1]*mvccpb.KeyValue
		key [shortKeyBytes]byte
	})
	e.FillMetadata(&r.kv)
	r.kv.Key = slices.Clip(append(r.key[:0], key...))
	r.kv.Value = *value
	r.kvs[0] = &r.kv
	r.Result = Result{Revision: revision, KVs: r.kvs[:], Count: 1}
	return &r.Result
}

// Range is like Reader.Range, for the writer. It charges the result to memory.
func (s *Source) Range(req *pb.RangeRequest, memory *budget.Reservation) (*Result, error) {
	s.WriterRanges.Add(1)
	ctx := context.Background() // every member must apply the same commands to the end
	o := optionsOf(req)
	found, err := s.searchRange(ctx, index.IntervalOf(req.Key, req.RangeEnd), &o, memory)
	if err != nil {
		return nil, err
	}
	found.unwritten = s.Unwritten
	found.memory = memory
	found.narrow(&o)
	kvs, err := found.fetch(ctx)
	if err != nil {
		return nil, err
	}
	return found.finish(&o, kvs), nil
}

// Pairs loads the key-value pairs of matches for the writer.
func (s *Source) Pairs(matches []index.Match) ([]*mvccpb.KeyValue, error) {
	found := selection{
		cache: s.Cache, readers: s.Readers, from: s.From, unwritten: s.Unwritten, matches: matches,
		at: s.Meta.Revision, storeBytes: s.Meta.Bytes,
	}
	return found.fetch(context.Background())
}
