package subtree

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/ops/errhint"
)

// interruptionDelay is shorter than the time that a command has to exit after a signal.
const interruptionDelay = 1500 * time.Millisecond

// ErrConflict is returned by Applier.Apply if a key no longer has the planned revision.
var ErrConflict = errors.New("another client changed one of the keys after it was read")

// Applier writes the changes of a plan.
type Applier struct {
	Source Source
	// Execute executes a transaction that writes. It reports a missing lease with etcd's error.
	Execute func(context.Context, *pb.TxnRequest) (*pb.TxnResponse, error)
	// SkipConflicts continues without the keys that have changed since they were planned, or whose
	// lease has expired.
	SkipConflicts bool
	// Saved, if set, records the progress.
	Saved *SavedPlan
	// Progress, if set, is called after each batch.
	Progress func(applied int)

	// Applied is the number of changes that are known to be applied, in this many Transactions and
	// in these Revisions.
	Applied, Transactions int
	Revisions             Revisions
	// Dropped lists the changes that SkipConflicts has left out.
	Dropped
	// WriteFailed is set if the error of Apply is that of a transaction that writes. Only then can
	// an unknown outcome have changed keys.
	WriteFailed bool
}

// Apply executes the changes as Source.Check has scheduled them, and stops at the first failure.
func (a *Applier) Apply(ctx context.Context, changes Changes, schedule Schedule) error {
	if schedule.Unchecked && schedule.Transactions > 1 {
		if err := a.sendTrials(ctx, changes, schedule); err != nil {
			return err
		}
	}
	return a.Source.EachBatch(ctx, changes, schedule, func(b Batch) error {
		skipped := len(a.Skipped)
		revision, err := a.applyBatch(ctx, b)
		if err != nil {
			return err
		}
		if a.Saved != nil {
			a.Saved.skip(a.Skipped[skipped:])
			a.Saved.recordBatch(b, revision)
		}
		if a.Progress != nil {
			a.Progress(a.Applied)
		}
		return nil
	})
}

// sendTrials replaces the dry run on a member that has none. A trial is a transaction with a
// precondition that never holds. The member still checks its permissions and its size, but writes
// nothing. The values matter only for the size, so only the largest trial has them.
func (a *Applier) sendTrials(ctx context.Context, changes Changes, schedule Schedule) error {
	send := func(b Batch) error {
		txn := b.Txn()
		txn.Compare[0] = modifiedAt(txn.Compare[0].Key, -1)
		_, err := a.Execute(ctx, txn)
		if ctx.Err() != nil {
			return context.Cause(ctx) // err would report a write with an unknown outcome
		}
		if err != nil {
			return b.rejected(err)
		}
		return nil
	}
	var largest Batch
	var largestBytes int
	err := a.Source.EachBatch(ctx, changes, schedule, func(b Batch) error {
		if n := proto.Size(b.Txn()); n > largestBytes {
			largest, largestBytes = b, n
		}
		return send(b.withoutValues())
	})
	if err != nil || largest == nil {
		return err
	}
	return send(largest)
}

// applyBatch returns the revision of its write, or 0 if all changes were dropped.
func (a *Applier) applyBatch(ctx context.Context, b Batch) (revision int64, err error) {
	for len(b) > 0 {
		if err := context.Cause(ctx); err != nil {
			return 0, err
		}
		resp, err := a.write(ctx, b.Txn())
		lacksLease := errhint.Same(err, rpctypes.ErrGRPCLeaseNotFound)
		switch {
		case err != nil && !(lacksLease && a.SkipConflicts):
			a.WriteFailed = true
			return 0, err
		case resp.GetSucceeded():
			revision = resp.Header.GetRevision()
			a.Applied += len(b)
			a.Transactions++
			a.Revisions.Add(revision, revision)
			return revision, nil
		case !a.SkipConflicts:
			return 0, ErrConflict
		}
		rest, err := a.Source.refresh(ctx, b, &a.Dropped)
		if err != nil {
			return 0, err
		}
		if len(rest) == len(b) {
			return 0, ErrConflict // a key was created and deleted again; retries might never end
		}
		b = rest
	}
	return 0, nil
}

// write waits a little for the response after an interruption, so that Revisions is complete.
func (a *Applier) write(ctx context.Context, txn *pb.TxnRequest) (*pb.TxnResponse, error) {
	delayed, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(interruptionDelay, cancel) })
	defer stop()
	return a.Execute(delayed, txn)
}
