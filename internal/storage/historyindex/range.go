package historyindex

import (
	"bytes"
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
)

// chunkBytes is the size of the keys and values after which a response is sent.
const chunkBytes = 224 << 10

// RangeStream is like that of the store. req must select the Reader's keys, in ascending order and
// at a positive revision.
func (r *Reader) RangeStream(
	ctx context.Context, req *pb.RangeRequest, send func(*pb.RangeStreamResponse) error,
) error {
	if req.Revision < r.oldest {
		return mvcc.ErrCompacted
	}
	if req.Revision >= r.compacted {
		// Nothing is missing from a result of the store, even if a compaction has followed.
		if err := r.Store.RangeStream(ctx, req, send); err != nil {
			return r.checkStore(err)
		}
		return nil
	}
	out := &rangeResult{req: req, send: send}
	for keys := r.keys; ; {
		w, err := r.collect(valuesAt(req.Revision, keys))
		if err == nil && out.needsValues() {
			err = r.loadValues(out.firstReturned(w.versions))
		}
		if err != nil {
			return err
		}
		covered := keys
		if w.next != nil {
			covered.end = w.next.key
		}
		if err := r.merge(ctx, covered, w.versions, out); err != nil {
			return err
		}
		if w.next == nil {
			return out.finish(r.newest)
		}
		keys.start = w.next.key
	}
}

// valuesAt selects the discarded values that keys had at a revision, in key order.
func valuesAt(revision int64, keys keyRange) query {
	return query{
		after:   revision,
		selects: func(v *version) bool { return v.isValueAt(revision) && keys.contains(v.key) },
		compare: compareKeys,
		floor: func(p *partSummary) *version {
			if p.minMain > revision || p.maxUntil <= revision ||
				!keys.overlaps(p.firstKey, p.lastKey) {
				return nil
			}
			return &version{key: p.firstKey}
		},
	}
}

// merge adds the keys of a range to out: the discarded values, and those that the store still has.
func (r *Reader) merge(
	ctx context.Context, keys keyRange, discarded []*version, out *rangeResult,
) error {
	addUpTo := func(key []byte) error {
		for len(discarded) > 0 && (key == nil || bytes.Compare(discarded[0].key, key) < 0) {
			if err := out.add(discarded[0].keyValue()); err != nil {
				return err
			}
			discarded = discarded[1:]
		}
		return nil
	}
	kept := &pb.RangeRequest{
		Key: keys.start, RangeEnd: keys.end, Revision: r.compacted, KeysOnly: !out.needsValues(),
	}
	if keys.end == nil {
		kept.RangeEnd = []byte{0}
	}
	err := r.Store.RangeStream(ctx, kept, func(chunk *pb.RangeStreamResponse) error {
		for _, kv := range chunk.RangeResponse.Kvs {
			if kv.ModRevision > out.req.Revision {
				continue // if the key had a value then, that one has been discarded
			}
			if err := addUpTo(kv.Key); err != nil {
				return err
			}
			kv.Value = bytes.Clone(kv.Value) // the store reuses the values
			if err := out.add(kv); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return r.checkStore(err)
	}
	return addUpTo(nil)
}

// rangeResult applies the options of a request to the keys of its range, and sends them in chunks.
type rangeResult struct {
	req  *pb.RangeRequest
	send func(*pb.RangeStreamResponse) error

	count, returned int64
	more            bool
	unsent          []*mvccpb.KeyValue
	unsentBytes     int
}

func (o *rangeResult) isFull() bool { return o.req.Limit > 0 && o.returned == o.req.Limit }

func (o *rangeResult) needsValues() bool {
	return !o.req.KeysOnly && !o.req.CountOnly && !o.isFull()
}

// firstReturned returns those of the next versions that may be within the limit.
func (o *rangeResult) firstReturned(versions []*version) (returned []*version) {
	for _, v := range versions {
		if o.req.Limit > 0 && int64(len(returned)) == o.req.Limit-o.returned {
			break
		}
		if !o.excludes(v.Main, v.create) {
			returned = append(returned, v)
		}
	}
	return returned
}

func (o *rangeResult) excludes(mod, create int64) bool {
	isOutside := func(n, low, high int64) bool {
		return (low != 0 && n < low) || (high != 0 && n > high)
	}
	return isOutside(mod, o.req.MinModRevision, o.req.MaxModRevision) ||
		isOutside(create, o.req.MinCreateRevision, o.req.MaxCreateRevision)
}

func (o *rangeResult) add(kv *mvccpb.KeyValue) error {
	o.count++ // as in etcd, neither a filter nor the limit affects the count
	if o.req.CountOnly || o.excludes(kv.ModRevision, kv.CreateRevision) {
		return nil
	}
	if o.isFull() {
		o.more = true
		return nil
	}
	// A chunk is sent only once another key follows, because the last chunk must have the last key.
	if o.unsentBytes >= chunkBytes {
		chunk := &pb.RangeResponse{Kvs: o.unsent}
		if err := o.send(&pb.RangeStreamResponse{RangeResponse: chunk}); err != nil {
			return err
		}
		o.unsent, o.unsentBytes = nil, 0
	}
	if o.req.KeysOnly {
		kv.Value = nil
	}
	o.returned++
	o.unsent = append(o.unsent, kv)
	o.unsentBytes += len(kv.Key) + len(kv.Value)
	return nil
}

func (o *rangeResult) finish(revision int64) error {
	return o.send(&pb.RangeStreamResponse{RangeResponse: &pb.RangeResponse{
		Header: &pb.ResponseHeader{Revision: revision}, Kvs: o.unsent, Count: o.count, More: o.more,
	}})
}
