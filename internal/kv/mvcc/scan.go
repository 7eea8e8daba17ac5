package mvcc

import (
	"context"
	"io"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/util/budget"
)

// scanBufferBytes is the memory that a Scan is charged for the values and buffers of its consumer.
const scanBufferBytes = 512 << 10

// Scan is the result of a range whose values are still on disk. It holds few values at a time, so
// its size is not limited by memory. It is not affected by later writes and compactions, and is not
// safe for concurrent use.
type Scan struct {
	// Result has no KVs.
	Result
	// VisitedKeys and VisitedBytes count the pairs that Each has loaded.
	VisitedKeys, VisitedBytes int

	plan *plan
	// values holds the values that were loaded since it was last emptied.
	values []byte
}

// CanScan reports whether the order and the selection of a range follow from the index alone.
func CanScan(req *pb.RangeRequest) bool {
	return len(req.RangeEnd) > 0 && !req.CountOnly && req.SortTarget == pb.RangeRequest_KEY &&
		req.MinModRevision|req.MaxModRevision|req.MinCreateRevision|req.MaxCreateRevision == 0
}

// Scan selects the same keys as Range, for a request that satisfies CanScan. It charges the list of
// keys to the budget.Reservation in ctx. The caller must close the result.
func (s *State) Scan(ctx context.Context, req *pb.RangeRequest) (*Scan, error) {
	return s.openScan(ctx, req, scanBufferBytes)
}

func (s *State) openScan(
	ctx context.Context, req *pb.RangeRequest, bufferBytes int64,
) (*Scan, error) {
	keys := int64(s.Count(req.Key, req.RangeEnd))
	if limit := fetchLimit(req); limit > 0 {
		keys = min(keys, int64(limit))
	}
	if err := budget.FromContext(ctx).Reserve(ctx, keys*matchBytes+bufferBytes); err != nil {
		return nil, err
	}
	p, err := s.pinned(ctx, req)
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
	superseded := *s.plan
	superseded.noValues = true
	ahead := newReadAhead(ctx, &superseded)
	defer ahead.close()
	var current mvccpb.KeyValue
	for i, f := range s.plan.matches {
		if f.revision() == f.rev && !s.plan.noValues {
			f.fill(&current, nil)
			visit(&current, int(f.sized&valueBits))
			continue
		}
		s.values = s.values[:0]
		kv, err := s.load(ctx, i, ahead)
		if err != nil {
			return err
		}
		valueBytes := len(kv.Value)
		kv.Value = nil
		visit(kv, valueBytes)
	}
	return nil
}

// Each calls visit for each pair, in order, until visit returns an error. visit must not retain the
// value.
func (s *Scan) Each(ctx context.Context, visit func(*mvccpb.KeyValue) error) error {
	ahead := newReadAhead(ctx, s.plan)
	defer ahead.close()
	for i := range s.plan.matches {
		s.values = s.values[:0]
		kv, err := s.load(ctx, i, ahead)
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

// load returns the pair at a position. Its value may alias s.values. ahead may be nil.
func (s *Scan) load(ctx context.Context, i int, ahead *readAhead) (*mvccpb.KeyValue, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	f := s.plan.matches[i]
	if f.revision() == f.rev {
		if s.plan.noValues {
			return f.keyValue(nil), nil
		}
		if value := f.value.Load(); value != nil {
			return f.keyValue(*value), nil
		}
	}
	encoded, err := ahead.record(ctx, i)
	if err != nil {
		return nil, err
	}
	if encoded == nil {
		var closer io.Closer
		if encoded, closer, err = getRecord(s.plan.from, f.rev); err != nil {
			return nil, err
		}
		defer closer.Close()
	}
	r, err := decodeRecord(encoded, f.rev.Main)
	if err != nil {
		return nil, err
	}
	if r.key = []byte(f.key); s.plan.noValues {
		r.value = nil
		return r.keyValue(f.rev.Main), nil
	}
	value := s.allocate(r.valueBytes())
	r.value = append(value[:0], r.value...)
	if err := r.expand(&value); err != nil {
		return nil, err
	}
	return r.keyValue(f.rev.Main), nil
}

// allocate returns the next n bytes of s.values.
func (s *Scan) allocate(n int) []byte {
	from, to := len(s.values), len(s.values)+n
	s.values = slices.Grow(s.values, n)[:to]
	return s.values[from:to:to]
}

// Close releases the Pebble snapshot from which the values are read.
func (s *Scan) Close() { s.plan.release() }

// Stream is like Range, but passes the keys to send in chunks of about chunkBytes, all from the
// same revision. Only the last chunk has Count, More and Revision set. That chunk always contains
// the last key, because a client may stop reading once it has as many keys as it requested. Unless
// the request satisfies CanScan, the whole result is collected first. send must copy the values
// that it retains.
func (s *State) Stream(
	ctx context.Context, req *pb.RangeRequest, chunkBytes int,
	send func(chunk *Result, last bool) error,
) error {
	if !CanScan(req) {
		r, err := s.Range(ctx, req)
		if err != nil {
			return err
		}
		return r.sendChunks(chunkBytes, send)
	}
	scan, err := s.openScan(ctx, req, 0)
	if err != nil {
		return err
	}
	defer scan.Close()
	ahead := newReadAhead(ctx, scan.plan)
	defer ahead.close()
	rest, size := scan.Result, 0
	for i := range scan.plan.matches {
		kv, err := scan.load(ctx, i, ahead)
		if err != nil {
			return err
		}
		rest.KVs = append(rest.KVs, kv)
		size += len(kv.Key) + len(kv.Value)
		if size >= chunkBytes && i+1 < len(scan.plan.matches) {
			if err := send(&Result{KVs: rest.KVs}, false); err != nil {
				return err
			}
			rest.KVs, scan.values, size = nil, scan.values[:0], 0
		}
	}
	return send(&rest, true)
}

// sendChunks passes the result to send in chunks.
func (r *Result) sendChunks(chunkBytes int, send func(*Result, bool) error) error {
	size, from := 0, 0
	for i, kv := range r.KVs {
		if size += len(kv.Key) + len(kv.Value); size >= chunkBytes && i+1 < len(r.KVs) {
			if err := send(&Result{KVs: r.KVs[from : i+1]}, false); err != nil {
				return err
			}
			size, from = 0, i+1
		}
	}
	return send(&Result{Revision: r.Revision, KVs: r.KVs[from:], Count: r.Count, More: r.More},
		true)
}
