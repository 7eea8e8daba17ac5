package mvcc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/util/budget"
)

const (
	// scanBufferBytes is the memory that a Scan is charged for the values and buffers of its
	// consumer.
	scanBufferBytes = 512 << 10
	// A Scan lists one key at a time for each stepBytesPerKey of indexLimits.stepBytes, which is
	// usually 8,192 keys. It lists fewer if their average length exceeds listedKeyBytes.
	stepBytesPerKey = 8
	listedKeyBytes  = 128
)

// Scan is the result of a range whose keys and values are read as they are needed. Its size is thus
// not limited by memory. It is not affected by later writes and compactions, and is not safe for
// concurrent use.
type Scan struct {
	// Result has no KVs.
	Result
	// VisitedKeys and VisitedBytes count the pairs that Each has loaded.
	VisitedKeys, VisitedBytes int

	state      *State // pinned
	iv         interval
	at         int64
	descending bool
	keys       int64 // the number of keys in the result
	// plan has the part of the keys that was listed last.
	plan *plan
	// values holds the values that were loaded since it was last emptied.
	values []byte
}

// CanScan reports whether the order and the selection of a range follow from the index alone.
func CanScan(req *pb.RangeRequest) bool {
	return len(req.RangeEnd) > 0 && !req.CountOnly && req.SortTarget == pb.RangeRequest_KEY &&
		req.MinModRevision|req.MaxModRevision|req.MinCreateRevision|req.MaxCreateRevision == 0
}

// Scan selects the same keys as Range, for a request that satisfies CanScan. It charges its buffers
// to the budget.Reservation in ctx. The caller must close the result.
func (s *State) Scan(ctx context.Context, req *pb.RangeRequest) (*Scan, error) {
	return s.openScan(ctx, req, scanBufferBytes)
}

func (s *State) openScan(
	ctx context.Context, req *pb.RangeRequest, bufferBytes int64,
) (*Scan, error) {
	s.counts.ranges.Add(1)
	c, snapshot := s.pin()
	scan := &Scan{
		state: c, iv: intervalOf(req.Key, req.RangeEnd),
		descending: req.SortOrder == pb.RangeRequest_DESCEND,
	}
	if err := scan.open(ctx, req, bufferBytes); err != nil {
		return nil, errors.Join(err, snapshot.Close())
	}
	return scan, nil
}

func (s *Scan) open(ctx context.Context, req *pb.RangeRequest, bufferBytes int64) (err error) {
	s.plan, s.at, err = s.state.newPlan(req)
	if err != nil {
		return err
	}
	s.Revision = s.plan.revision
	s.Count, err = s.state.countAt(ctx, s.iv, s.at)
	if err != nil {
		return err
	}
	s.keys = s.Count
	if req.Limit > 0 && s.Count > req.Limit {
		s.keys, s.More = req.Limit, true
	}
	bytesEach := int64(matchBytes)
	if s.plan.transient {
		bytesEach = storedMatchBytes + listedKeyBytes
	}
	return budget.FromContext(ctx).Reserve(ctx, min(s.Count, s.partKeys())*bytesEach+bufferBytes)
}

func (s *Scan) partKeys() int64 { return int64(s.state.limits().stepBytes / stepBytesPerKey) }

// list sets s.plan.matches to at most maxKeys keys, starting at from. It returns the key at which
// the next part starts.
func (s *Scan) list(ctx context.Context, from string, maxKeys int64) (next string, err error) {
	iv, matches := s.iv, s.plan.matches[:0]
	iv.start = from
	leftBytes := s.partKeys() * listedKeyBytes
	err = s.state.ascendAt(iv, s.at, !s.plan.noValues, func(e *entry) bool {
		if rev, exists := e.at(s.at); exists {
			matches = append(matches, match{e, rev})
			leftBytes -= int64(len(e.key))
		}
		return int64(len(matches)) < maxKeys && leftBytes > 0
	})
	s.plan.matches = matches
	if err = cmp.Or(err, context.Cause(ctx)); err != nil {
		return "", err
	}
	if len(matches) == 0 {
		return "", fmt.Errorf("%w: a range has fewer keys than its count", ErrCorruptIndex)
	}
	return matches[len(matches)-1].key + "\x00", nil
}

// eachPart calls visit with each part of the result in s.plan, in order.
func (s *Scan) eachPart(ctx context.Context, visit func() error) error {
	if s.descending {
		return s.eachPartBackward(ctx, visit)
	}
	for from, left := s.iv.start, s.keys; left > 0; left -= int64(len(s.plan.matches)) {
		var err error
		from, err = s.list(ctx, from, min(left, s.partKeys()))
		if err == nil {
			err = visit()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// eachPartBackward first finds where the parts start, because the index lists keys only forward.
func (s *Scan) eachPartBackward(ctx context.Context, visit func() error) error {
	type part struct {
		from string
		keys int64
	}
	var parts []part
	for from, left := s.iv.start, s.Count; left > 0; left -= int64(len(s.plan.matches)) {
		next, err := s.list(ctx, from, s.partKeys())
		if err != nil {
			return err
		}
		parts = append(parts, part{from, int64(len(s.plan.matches))})
		from = next
	}
	for left := s.keys; left > 0; left -= int64(len(s.plan.matches)) {
		last := parts[len(parts)-1]
		parts = parts[:len(parts)-1]
		if _, err := s.list(ctx, last.from, last.keys); err != nil {
			return err
		}
		slices.Reverse(s.plan.matches)
		s.plan.matches = s.plan.matches[:min(last.keys, left)]
		if err := visit(); err != nil {
			return err
		}
	}
	return nil
}

// Measure calls visit for each pair without its value, and with the size of that value. It reads
// only superseded revisions from disk. visit must not retain the pair.
func (s *Scan) Measure(ctx context.Context, visit func(kv *mvccpb.KeyValue, valueBytes int)) error {
	return s.eachPart(ctx, func() error { return s.measurePart(ctx, visit) })
}

func (s *Scan) measurePart(ctx context.Context, visit func(*mvccpb.KeyValue, int)) error {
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
	return s.eachPair(ctx, func(kv *mvccpb.KeyValue) error {
		s.VisitedKeys++
		s.VisitedBytes += len(kv.Key) + len(kv.Value)
		err := visit(kv)
		s.values = s.values[:0]
		return err
	})
}

// eachPair calls visit for each pair, in order. The values are valid until s.values is emptied.
func (s *Scan) eachPair(ctx context.Context, visit func(*mvccpb.KeyValue) error) error {
	return s.eachPart(ctx, func() error {
		ahead := newReadAhead(ctx, s.plan)
		defer ahead.close()
		for i := range s.plan.matches {
			kv, err := s.load(ctx, i, ahead)
			if err == nil {
				err = visit(kv)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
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
func (s *Scan) Close() { _ = s.state.snapshot.Close() }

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
	rest, size, left := scan.Result, 0, scan.keys
	err = scan.eachPair(ctx, func(kv *mvccpb.KeyValue) error {
		rest.KVs = append(rest.KVs, kv)
		size += len(kv.Key) + len(kv.Value)
		left--
		if size < chunkBytes || left == 0 {
			return nil
		}
		err := send(&Result{KVs: rest.KVs}, false)
		rest.KVs, scan.values, size = nil, scan.values[:0], 0
		return err
	})
	if err != nil {
		return err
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
