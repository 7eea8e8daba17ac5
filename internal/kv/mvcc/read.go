package mvcc

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/util/budget"
)

const (
	// shortScan is the maximum number of entries that a read collects under the lock. A larger read
	// uses a copy of the trees.
	shortScan = 1024
	// cancelEvery is the number of values that a read fetches between checks of its context.
	cancelEvery = 256
	// fewKeys is the maximum number of keys that a read may match for its values to replace others
	// in the cache. A larger scan would evict frequently read values, so it uses only free space.
	fewKeys = 16
	// maxTries limits how often a read is retried because its records were pruned concurrently.
	// More than a few retries indicate a missing record.
	maxTries = 1000
)

// errRevisionPruned means that a record was pruned between the index lookup and the read from
// Pebble.
var errRevisionPruned = errors.New("indexed revision is missing from the database")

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
// may run concurrently with a Writer, and sees either all or none of its changes. The caller may
// retain the result. Its memory is charged to the budget.Reservation in ctx before it is allocated.
func (s *State) Range(ctx context.Context, req *pb.RangeRequest) (*Result, error) {
	memory := budget.FromContext(ctx)
	if r := s.RangeInMemory(req); r != nil {
		for _, kv := range r.KVs {
			if err := memory.Use(ctx, ResponseBytes(len(kv.Key)+len(kv.Value))); err != nil {
				return nil, err
			}
		}
		return r, nil
	}
	for try := 1; ; try++ {
		p, err := s.plan(ctx, req, memory)
		if err != nil {
			return nil, err
		}
		p.memory = memory
		p.narrow(req)
		kvs, err := p.fetch(ctx)
		p.release()
		if err == nil {
			s.keep(p, kvs)
		}
		if errors.Is(err, errRevisionPruned) && try < maxTries {
			continue // compacted concurrently; the next plan fails or finds newer revisions
		}
		if err != nil {
			return nil, err
		}
		return p.finish(req, kvs), nil
	}
}

// RangeInMemory is a fast path of Range for reading one key at the latest revision without disk
// access. It returns nil if the request does not qualify.
func (s *State) RangeInMemory(req *pb.RangeRequest) *Result {
	if !isGet(req) {
		return nil
	}
	return s.get(req.Key)
}

// isGet reports whether req is the common case: a read of one key and its value at the latest
// revision. Sort order and limit have no effect on such a read.
func isGet(req *pb.RangeRequest) bool {
	return len(req.RangeEnd) == 0 && req.Revision <= 0 && !req.KeysOnly && !req.CountOnly &&
		!hasFilter(req)
}

// get serves a request that satisfies isGet, and allocates the result in one piece. It returns nil
// if the value is not cached.
func (s *State) get(key []byte) *Result {
	s.mu.RLock()
	revision, e, known := s.meta.revision, s.live.get(string(key)), true
	if e == nil && s.isLayered() {
		e, known = s.getFromLayers(string(key))
	}
	s.mu.RUnlock()
	if !known {
		return nil
	}
	var value *[]byte
	if e != nil {
		if value = e.value.Load(); value == nil {
			return nil
		}
	}
	s.counts.ranges.Add(1)
	if e == nil {
		return &Result{Revision: revision}
	}
	r := new(struct {
		Result
		kv  mvccpb.KeyValue
		kvs [1]*mvccpb.KeyValue
	})
	e.fill(&r.kv, *value)
	r.kvs[0] = &r.kv
	r.Result = Result{Revision: revision, KVs: r.kvs[:], Count: 1}
	return &r.Result
}

// getFromLayers returns the entry of an existing key, or nil. known is false if only the disk index
// can tell.
func (s *State) getFromLayers(key string) (e *entry, known bool) {
	e = s.findInMemory(key, s.meta.revision)
	if e == nil && len(s.disk.runs) > 0 {
		e = s.cache.stored.get(key, s.disk.horizon)
		return e, e != nil
	}
	if e != nil && e.dead() {
		return nil, true
	}
	return e, true
}

// Range is like State.Range, and includes the changes of the current transaction.
func (w *Writer) Range(req *pb.RangeRequest) (*Result, error) { return w.RangeWithin(req, nil) }

// RangeWithin is like Range, and charges the result to the given reservation.
func (w *Writer) RangeWithin(req *pb.RangeRequest, memory *budget.Reservation) (*Result, error) {
	p, err := w.s.planLocked(context.Background(), req, 0, memory)
	if err != nil {
		return nil, err
	}
	p.unwritten, p.memory = w.s.unwritten, memory
	p.narrow(req)
	kvs, err := p.fetch(context.Background())
	if err != nil {
		return nil, err
	}
	return p.finish(req, kvs), nil
}
