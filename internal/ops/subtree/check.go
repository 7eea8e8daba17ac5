package subtree

import (
	"context"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client/keyspb"
)

// ErrNoRoom is returned, wrapped, if an alarm, a quota, the disk or the memory would stop a plan.
var ErrNoRoom = errors.New("the change does not fit, so nothing was written")

// Schedule is how a plan is divided into transactions.
type Schedule struct {
	Transactions int
	// Compacts is set if the member will compact the history to make room for the plan.
	Compacts bool
	// Unchecked is set for a member without dry runs: etcd, or Kvorum up to 0.8.0.
	Unchecked bool

	freesFirst bool
}

// Check has the member predict the outcome of each transaction of a plan, and chooses their order.
// It writes nothing.
//
// Deletions come last if possible, so that an interrupted import has removed nothing before it has
// written every key. That order needs space for both the old and the new keys. Without that space,
// the changes that free space come first. The usage then never exceeds the larger of its initial
// and its final value.
func (s Source) Check(ctx context.Context, changes Changes) (Schedule, error) {
	schedule, err := s.checkInOrder(ctx, changes, Schedule{})
	if errors.Is(err, ErrNoRoom) && schedule.Transactions > 1 {
		return s.checkInOrder(ctx, changes, Schedule{freesFirst: true})
	}
	return schedule, err
}

// CheckRest is Check for the rest of an interrupted plan. If the member cannot predict a shortage,
// one may have stopped the plan, so the changes that free space come first.
func (s Source) CheckRest(ctx context.Context, changes Changes) (Schedule, error) {
	schedule, err := s.Check(ctx, changes)
	if err == nil && schedule.Unchecked {
		return s.checkInOrder(ctx, changes, Schedule{Unchecked: true, freesFirst: true})
	}
	return schedule, err
}

func (s Source) checkInOrder(
	ctx context.Context, changes Changes, schedule Schedule,
) (Schedule, error) {
	var growth *keyspb.Growth
	var shortage string
	var checked int64
	err := s.EachBatch(ctx, changes, schedule, func(b Batch) error {
		schedule.Transactions++
		if schedule.Unchecked {
			return nil
		}
		resp, err := s.KV.DryRun(ctx, b.dryRun(growth))
		switch {
		case status.Code(err) == codes.Unimplemented:
			schedule.Unchecked = true
			return nil
		case err != nil:
			return b.rejected(err)
		case resp.Shortage != "":
			shortage = resp.Shortage // the check continues, because the last one has the whole need
		}
		checked += int64(len(b))
		if s.Progress != nil {
			s.Progress(checked, 0)
		}
		growth = resp.Growth
		schedule.Compacts = schedule.Compacts || resp.Compacts
		return nil
	})
	if err == nil && shortage != "" {
		err = fmt.Errorf("%w: %s", ErrNoRoom, shortage)
	}
	return schedule, err
}

// dryRun returns the request that checks a batch, after earlier ones have added growth.
func (b Batch) dryRun(growth *keyspb.Growth) *keyspb.DryRunRequest {
	req := &keyspb.DryRunRequest{Txn: b.withoutValues().Txn(), Growth: growth}
	add := func(old *mvccpb.KeyValue, value []byte) {
		req.Sizes = append(req.Sizes, &keyspb.WriteSize{
			ValueBytes: int64(len(value)), Exists: old != nil,
			PreviousBytes: int64(len(old.GetValue())),
		})
	}
	for _, c := range b { // in the order of Change.addTo
		if c.From != nil {
			add(c.From, nil)
		}
		add(c.Old, c.Value)
	}
	return req
}

func (b Batch) rejected(err error) error {
	return fmt.Errorf("nothing was written, "+
		"because a dry run of the keys from %q onward failed: %w", b[0].Key, err)
}
