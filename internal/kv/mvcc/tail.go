package mvcc

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

const (
	// stepBackCost is the number of keys that a scan visits in the time of one search backward.
	stepBackCost = 32
	// highKey stands for the end of an unbounded range. Keys after it only lengthen the tail.
	highKey = "\xff\xff\xff\xff"
)

// wantsLastKeys reports whether req returns only the req.Limit last keys of its range.
func wantsLastKeys(req *pb.RangeRequest) bool {
	return req.SortOrder == pb.RangeRequest_DESCEND && req.SortTarget == pb.RangeRequest_KEY &&
		req.Limit > 0 && !req.CountOnly && !hasFilter(req)
}

// tailOf returns the part of iv that req needs, and the number of keys before that part. Only a
// request for the last keys of a large range needs less than iv. s must be pinned or locked.
func (s *State) tailOf(
	ctx context.Context, req *pb.RangeRequest, iv interval, at int64,
) (tail interval, skipped int64, err error) {
	if !wantsLastKeys(req) {
		return iv, 0, nil
	}
	count, err := s.countAt(ctx, iv, at)
	maxSteps := count / stepBackCost // a scan is faster than more steps
	if err != nil || req.Limit >= maxSteps {
		return iv, 0, err
	}
	tail = iv
	tail.start = iv.end
	if iv.unbounded {
		tail.start = highKey
	}
	c := s.cursor(at, false)
	// One key beyond the limit is needed, so that finish sets More.
	for steps, found := int64(0), int64(0); found <= req.Limit; steps++ {
		e := c.before(tail.start)
		if e == nil || e.key < iv.start || steps == maxSteps || ctx.Err() != nil {
			return iv, 0, c.failure()
		}
		tail.start = e.key
		if e.existedAt(at) {
			found++
		}
	}
	if err := c.failure(); err != nil {
		return iv, 0, err
	}
	skipped, err = s.countAt(ctx, interval{start: iv.start, end: tail.start}, at)
	return tail, skipped, err
}
