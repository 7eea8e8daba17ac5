package mvcc

import (
	"context"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/util/budget"
)

// scanBufferBytes is the memory that a Scan is charged for the values and buffers of its consumer.
const scanBufferBytes = 512 << 10

// Scan is the result of a range whose values are still on disk. It holds one value at a time, so
// its size is not limited by memory. It is not affected by later writes and compactions, and is not
// safe for concurrent use.
type Scan struct {
	// Result has no KVs.
	Result
	// VisitedKeys and VisitedBytes count the pairs that Each has loaded.
	VisitedKeys, VisitedBytes int

	plan *plan
}

// CanScan reports whether the order and the selection of a range follow from the index alone.
func CanScan(req *pb.RangeRequest) bool {
	return len(req.RangeEnd) > 0 && !req.CountOnly && req.SortTarget == pb.RangeRequest_KEY &&
		req.MinModRevision|req.MaxModRevision|req.MinCreateRevision|req.MaxCreateRevision == 0
}

// Scan selects the same keys as Range, for a request that satisfies CanScan. It charges the list of
// keys to the budget.Reservation in ctx. The caller must close the result.
func (s *State) Scan(ctx context.Context, req *pb.RangeRequest) (*Scan, error) {
	keys := int64(s.Count(req.Key, req.RangeEnd))
	if limit := fetchLimit(req); limit > 0 {
		keys = min(keys, int64(limit))
	}
	if err := budget.FromContext(ctx).Reserve(ctx, keys*matchBytes+scanBufferBytes); err != nil {
		return nil, err
	}
	p, err := s.pinned(req)
	if err != nil {
		return nil, err
	}
	scan := &Scan{Result: Result{Revision: p.revision, Count: p.count}, plan: p}
	if req.SortOrder == pb.RangeRequest_DESCEND {
		slices.Reverse(p.matches)
	}
	if req.Limit > 0 && int64(len(p.matches)) > req.Limit {
		p.matches, scan.More = p.matches[:req.Limit], true
	}
	return scan, nil
}

// Measure calls visit for each pair without its value, and with the size of that value. It reads
// only superseded revisions from disk. visit must not retain the pair.
func (s *Scan) Measure(ctx context.Context, visit func(kv *mvccpb.KeyValue, valueBytes int)) error {
	var current mvccpb.KeyValue
	for i, f := range s.plan.matches {
		if f.revision() == f.rev && !s.plan.noValues {
			f.fill(&current, nil)
			visit(&current, int(f.sized&valueBits))
			continue
		}
		kv, err := s.load(ctx, i)
		if err != nil {
			return err
		}
		valueBytes := len(kv.Value)
		kv.Value = nil
		visit(kv, valueBytes)
	}
	return nil
}

// Each calls visit for each pair, in order, until visit returns an error.
func (s *Scan) Each(ctx context.Context, visit func(*mvccpb.KeyValue) error) error {
	for i := range s.plan.matches {
		kv, err := s.load(ctx, i)
		if err == nil {
			s.VisitedKeys++
			s.VisitedBytes += len(kv.Key) + len(kv.Value)
			err = visit(kv)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *Scan) load(ctx context.Context, i int) (*mvccpb.KeyValue, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	kv, err := s.plan.load(s.plan.matches[i])
	if err == nil && s.plan.noValues {
		kv.Value = nil
	}
	return kv, err
}

// Close releases the Pebble snapshot from which the values are read.
func (s *Scan) Close() { s.plan.release() }
