package read

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// Stream is like Range, but passes the keys to send in chunks of about chunkBytes, all from the
// same revision. Only the last chunk has Count, More and Revision set. That chunk always contains
// the last key, because a client may stop reading once it has as many keys as it requested. Unless
// the request satisfies CanScan, the whole result is collected first. send must copy the values
// that it retains.
func (rd *Reader) Stream(
	ctx context.Context, req *pb.RangeRequest, chunkBytes int,
	send func(chunk *Result, last bool) error,
) error {
	if !CanScan(req) {
		r, err := rd.Range(ctx, req)
		if err != nil {
			return err
		}
		return r.sendChunks(chunkBytes, send)
	}
	scan, err := rd.openScan(ctx, req, int64(chunkBytes))
	if err != nil {
		return err
	}
	defer scan.Close()
	rest := scan.Result // collects the next chunk
	size := 0
	left := scan.keys
	err = scan.eachPair(ctx, func(kv *mvccpb.KeyValue) error {
		rest.KVs = append(rest.KVs, kv)
		size += len(kv.Key) + len(kv.Value)
		left--
		if size < chunkBytes || left == 0 { // the last key belongs to the last chunk
			return nil
		}
		err := send(&Result{KVs: rest.KVs}, false)
		rest.KVs = nil
		size = 0
		scan.values = scan.values[:0] // only the pairs of that chunk have referred to them
		return err
	})
	if err != nil {
		return err
	}
	return send(&rest, true)
}

// sendChunks passes the result to send in chunks.
func (r *Result) sendChunks(chunkBytes int, send func(*Result, bool) error) error {
	size := 0
	from := 0 // the first pair of the current chunk
	for i, kv := range r.KVs {
		size += len(kv.Key) + len(kv.Value)
		isLast := i == len(r.KVs)-1 // the last key belongs to the last chunk
		if size >= chunkBytes && !isLast {
			if err := send(&Result{KVs: r.KVs[from : i+1]}, false); err != nil {
				return err
			}
			size = 0
			from = i + 1
		}
	}
	last := &Result{Revision: r.Revision, KVs: r.KVs[from:], Count: r.Count, More: r.More}
	return send(last, true)
}

// errStopped ends a scan whose consumer needs no more pairs.
var errStopped = errors.New("the scan was stopped")

// Each calls visit for the pairs that Range would return, until visit returns false. Unlike Range,
// it does not hold all values at once, and visit must not retain them. req must satisfy CanScan.
func (rd *Reader) Each(
	ctx context.Context, req *pb.RangeRequest, visit func(*mvccpb.KeyValue) bool,
) error {
	scan, err := rd.openScan(ctx, req, 0)
	if err != nil {
		return err
	}
	defer scan.Close()
	err = scan.Each(ctx, func(kv *mvccpb.KeyValue) error {
		if !visit(kv) {
			return errStopped
		}
		return nil
	})
	if errors.Is(err, errStopped) {
		return nil
	}
	return err
}
