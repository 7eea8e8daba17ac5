package read

import (
	"context"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
)

const (
	// stepBackCost is the number of keys that a scan visits in the time of one search backward.
	stepBackCost = 32
	// HighKey stands for the end of an unbounded range. Keys after it only lengthen the tail.
	HighKey = "\xff\xff\xff\xff"
)

// tailOf returns the end of iv that has its last limit keys at a revision, and the number of keys
// before that part. The index lists keys only forward, so the last key of a large range would
// otherwise cost a visit of all. If stepping back would be slower, tailOf returns all of iv.
func (s *Source) tailOf(
	ctx context.Context, iv index.Interval, at, limit int64,
) (tail index.Interval, skipped int64, err error) {
	count, err := s.CountAt(ctx, iv, at)
	if err != nil {
		return iv, 0, err
	}
	maxSteps := count / stepBackCost
	if limit >= maxSteps {
		return iv, 0, nil
	}
	tail = iv
	tail.Start = iv.End
	if iv.Unbounded {
		tail.Start = HighKey
	}
	c := s.Cursor(at, index.ExistingKeys)
	// One key beyond the limit is needed, so that finish sets More.
	var found int64
	for steps := int64(0); found <= limit; steps++ {
		e := c.Before(tail.Start)
		reachedStart := e == nil || e.Key < iv.Start
		// Deleted keys take steps too, so the limit alone does not bound those.
		isTooSlow := steps == maxSteps
		if reachedStart || isTooSlow || ctx.Err() != nil {
			return iv, 0, c.Failure() // all of iv is always a correct result
		}
		tail.Start = e.Key
		if e.ExistedAt(at) {
			found++
		}
	}
	if err := c.Failure(); err != nil {
		return iv, 0, err
	}
	skipped, err = s.CountAt(ctx, index.Interval{Start: iv.Start, End: tail.Start}, at)
	return tail, skipped, err
}
