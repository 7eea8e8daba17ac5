package store

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/budget"
)

// A range is large if its response would take more than maxBuiltRangeBytes of memory, or more than
// 1/largeRangeShare of the response budget. Smaller ranges are faster to build in memory.
const (
	maxBuiltRangeBytes = 16 << 20
	largeRangeShare    = 4
)

// minStreamedBytes is the memory of a response below which sending it while it is read saves none.
const minStreamedBytes = 512 << 10

// RangeSender sends the response to a large range while its values are read. resp is the response
// without the key-value pairs. scan is valid until the function returns.
type RangeSender func(resp *pb.RangeResponse, scan *mvcc.Scan) error

// RangeOrSend is like Range, but passes a range to send if it is large or lacks memory, and then
// returns the response without the key-value pairs. A range that does not satisfy mvcc.CanScan is
// never passed to send.
func (r *keyReader) RangeOrSend(
	ctx context.Context, req *pb.RangeRequest, send RangeSender,
) (_ *pb.RangeResponse, err error) {
	if !mvcc.CanScan(req) {
		return r.Range(ctx, req)
	}
	g, err := r.db.acquireOpen()
	if err != nil {
		return nil, err
	}
	defer r.db.endRead(g, &err)
	memory := budget.FromContext(ctx)
	largeBytes := min(maxBuiltRangeBytes, memory.Max()/largeRangeShare)
	// Slow readers can hold the memory for minutes, so a range does not wait for more than it must.
	largeBytes = min(largeBytes, max(memory.Free(), minStreamedBytes))
	if g.state.RangeBytes(req, largeBytes) <= largeBytes {
		// The estimate does not include superseded values, so the range may still not fit.
		built, rangeErr := r.Range(ctx, req)
		lacksMemory := errors.Is(rangeErr, budget.ErrTooLarge) ||
			errors.Is(rangeErr, budget.ErrExhausted)
		if !lacksMemory {
			return built, rangeErr
		}
	}
	memory.Release() // the reservation of the failed attempt, or of an earlier one
	scan, err := g.state.Scan(ctx, req)
	if err != nil {
		return nil, err
	}
	defer scan.Close()
	// endRead would come too late for a response that has been sent.
	if err := g.damage.failed(); err != nil {
		return nil, err
	}
	resp := rangeResponse(&scan.Result)
	if err := send(resp, scan); err != nil {
		return nil, err
	}
	return resp, nil
}
