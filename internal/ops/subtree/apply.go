package subtree

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/client/keyspb"
)

// opOverheadBytes is an upper bound for the encoding of one operation and its precondition, without
// the key and the value.
const opOverheadBytes = 64

// interruptionDelay is shorter than the time that a command has to exit after a signal.
const interruptionDelay = 1500 * time.Millisecond

// ErrConflict is returned by Applier.Apply if a key no longer has the planned revision.
var ErrConflict = errors.New("another client changed one of the keys after it was read")

// ErrQuota is returned, wrapped, if a plan does not fit in a prefix quota.
var ErrQuota = errors.New("the change would exceed a quota, so nothing was written")

// Limits are the cluster's limits for one transaction.
type Limits struct {
	TxnOps       int
	RequestBytes int
}

// usableBytes leaves a margin for the request's header, which includes the user.
func (l Limits) usableBytes() int { return l.RequestBytes - l.RequestBytes/16 }

// Batch is one transaction of a plan.
type Batch struct {
	Txn *pb.TxnRequest
	// Changes holds the changes in Txn.
	Changes []Change
}

// Batches splits a plan into transactions. It returns ErrQuota if a quota would stop the plan
// between two of them.
//
// Deletions come last if possible, so that an interrupted import has removed nothing before it has
// written every key. That order needs space for both the old and the new keys. If a quota lacks the
// space, or may be hidden from the user, the changes that free space come first instead. The usage
// then never exceeds the larger of its initial and its final value.
func (s Source) Batches(ctx context.Context, p *Plan) ([]Batch, error) {
	batches := s.Limits.split(p.Changes, func(c Change) bool { return c.Action != Delete })
	if len(batches) <= 1 {
		return batches, nil
	}
	resp, err := s.listQuotas(ctx)
	if resp == nil {
		return batches, err
	}
	frees := func(c Change) bool { _, sizeBytes := c.growth(""); return sizeBytes < 0 }
	if checkQuotas(batches, resp.Quotas) != nil ||
		slices.ContainsFunc(p.Changes, frees) && s.AuthEnabled() {
		batches = s.Limits.split(p.Changes, frees)
	}
	return batches, checkQuotas(batches, resp.Quotas)
}

// CheckQuotas returns ErrQuota if a quota that the caller may read would reject a batch.
func (s Source) CheckQuotas(ctx context.Context, batches []Batch) error {
	resp, err := s.listQuotas(ctx)
	if err != nil {
		return err
	}
	return checkQuotas(batches, resp.GetQuotas())
}

// listQuotas returns nil without an error for etcd, which has no quotas.
func (s Source) listQuotas(ctx context.Context) (*keyspb.QuotaListResponse, error) {
	resp, err := s.KV.QuotaList(ctx, &keyspb.QuotaListRequest{})
	if status.Code(err) == codes.Unimplemented {
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("list the quotas: %w", err)
	}
	return resp, nil
}

// split groups the changes into transactions, starting with those for which isFirst is true. A
// change that exceeds the limits on its own gets its own transaction.
func (l Limits) split(changes []Change, isFirst func(Change) bool) []Batch {
	var out []Batch
	var sizeBytes int
	for _, first := range []bool{true, false} {
		for _, c := range changes {
			if isFirst(c) != first {
				continue
			}
			ops, n := 1, 2*len(c.Key)+len(c.Value)+opOverheadBytes
			if c.From != nil {
				ops, n = 2, n+2*len(c.From.Key)+opOverheadBytes
			}
			if len(out) == 0 || len(out[len(out)-1].Txn.Success)+ops > l.TxnOps ||
				sizeBytes+n > l.usableBytes() {
				out, sizeBytes = append(out, Batch{Txn: &pb.TxnRequest{}}), 0
			}
			last := &out[len(out)-1]
			c.addTo(last.Txn)
			last.Changes = append(last.Changes, c)
			sizeBytes += n
		}
	}
	return out
}

// checkQuotas returns ErrQuota if a batch would raise the usage of a quota above its limit.
func checkQuotas(batches []Batch, quotas []*keyspb.Quota) error {
	for _, q := range quotas {
		prefix, keys, sizeBytes := string(q.Prefix), q.Keys, q.Bytes
		var peakKeys, peakBytes int64 // after a batch that increases the usage
		for _, b := range batches {
			keysBefore, bytesBefore := keys, sizeBytes
			for _, c := range b.Changes {
				k, n := c.growth(prefix)
				keys, sizeBytes = keys+k, sizeBytes+n
			}
			if keys > keysBefore {
				peakKeys = max(peakKeys, keys)
			}
			if sizeBytes > bytesBefore {
				peakBytes = max(peakBytes, sizeBytes)
			}
		}
		const format = "%w: prefix %q is limited to %d %s, and would have %d"
		if q.MaxKeys > 0 && peakKeys > q.MaxKeys {
			return fmt.Errorf(format, ErrQuota, prefix, q.MaxKeys, "keys", peakKeys)
		}
		if q.MaxBytes > 0 && peakBytes > q.MaxBytes {
			return fmt.Errorf(format, ErrQuota, prefix, q.MaxBytes, "bytes", peakBytes)
		}
	}
	return nil
}

// growth returns the effect of a change on the number and the size of the keys under a prefix.
func (c Change) growth(prefix string) (keys, sizeBytes int64) {
	if c.Action != Delete && strings.HasPrefix(c.Key, prefix) {
		keys, sizeBytes = 1, int64(len(c.Key)+len(c.Value))
	}
	for _, old := range [...]*mvccpb.KeyValue{c.Old, c.From} {
		if old != nil && strings.HasPrefix(string(old.Key), prefix) {
			keys, sizeBytes = keys-1, sizeBytes-int64(len(old.Key)+len(old.Value))
		}
	}
	return keys, sizeBytes
}

// trial returns the transaction with a precondition that never holds. A member still checks its
// permissions and its size, but writes nothing. The values matter only for the size.
func (b Batch) trial(withValues bool) *pb.TxnRequest {
	txn := &pb.TxnRequest{}
	for _, c := range b.Changes {
		if !withValues {
			c.Value = nil
		}
		c.addTo(txn)
	}
	txn.Compare[0] = modifiedAt(txn.Compare[0].Key, -1)
	return txn
}

// Applier writes the batches of a plan.
type Applier struct {
	Source Source
	// Execute executes a transaction that writes.
	Execute func(context.Context, *pb.TxnRequest) (*pb.TxnResponse, error)
	// SkipConflicts continues without the keys that have changed since they were planned.
	SkipConflicts bool
	// Progress, if set, is called after each batch.
	Progress func(applied int)

	// Applied is the number of changes that are known to be applied, in these Revisions.
	Applied   int
	Revisions Revisions
	// Skipped lists the changes that SkipConflicts has left out, except for the Unneeded ones,
	// whose keys already have the planned state.
	Skipped, Unneeded []Change
	// WriteFailed is set if the error of Apply is that of a transaction that writes. Only then can
	// an unknown outcome have changed keys.
	WriteFailed bool
}

// Apply executes the batches in order and stops at the first failure. It first sends a trial of all
// batches but the first, so that a missing permission or a large value does not leave the change
// half done.
func (a *Applier) Apply(ctx context.Context, batches []Batch) error {
	largest, largestBytes := 0, 0
	for i, b := range batches {
		if n := proto.Size(b.Txn); n > largestBytes {
			largest, largestBytes = i, n
		}
	}
	for i := 1; i < len(batches); i++ {
		_, err := a.Execute(ctx, batches[i].trial(i == largest))
		if ctx.Err() != nil {
			return context.Cause(ctx) // err would report a write with an unknown outcome
		}
		if err != nil {
			return fmt.Errorf("nothing was written, because a dry run of the keys from %q onward "+
				"failed: %w", batches[i].Changes[0].Key, err)
		}
	}
	for _, b := range batches {
		if err := a.applyBatch(ctx, b); err != nil {
			return err
		}
		if a.Progress != nil {
			a.Progress(a.Applied)
		}
	}
	return nil
}

func (a *Applier) applyBatch(ctx context.Context, b Batch) error {
	for len(b.Changes) > 0 {
		if err := context.Cause(ctx); err != nil {
			return err
		}
		resp, err := a.write(ctx, b.Txn)
		if err != nil {
			a.WriteFailed = true
			return err
		}
		if resp.Succeeded {
			a.Applied += len(b.Changes)
			a.Revisions.Add(resp.Header.GetRevision(), resp.Header.GetRevision())
			return nil
		}
		if !a.SkipConflicts {
			return ErrConflict
		}
		if b, err = a.dropConflicts(ctx, b); err != nil {
			return err
		}
	}
	return nil
}

// write waits a little for the response after an interruption, so that Revisions is complete.
func (a *Applier) write(ctx context.Context, txn *pb.TxnRequest) (*pb.TxnResponse, error) {
	delayed, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(interruptionDelay, cancel) })
	defer stop()
	return a.Execute(delayed, txn)
}

// dropConflicts returns a batch without the keys that have changed. It must not contain a rename.
func (a *Applier) dropConflicts(ctx context.Context, b Batch) (Batch, error) {
	var keys []string
	for _, c := range b.Changes {
		keys = append(keys, c.Key)
	}
	kvs, _, err := a.Source.readKeys(ctx, keys, 0)
	if err != nil {
		return b, err
	}
	current, rest := byKey(kvs), Batch{Txn: &pb.TxnRequest{}}
	for _, c := range b.Changes {
		switch now := current[c.Key]; {
		case now.GetModRevision() == c.Old.GetModRevision():
			c.addTo(rest.Txn)
			rest.Changes = append(rest.Changes, c)
		case isSame(now, c.result()):
			a.Unneeded = append(a.Unneeded, c)
		default:
			a.Skipped = append(a.Skipped, c)
		}
	}
	if len(rest.Changes) == len(b.Changes) {
		return b, ErrConflict // a key was created and deleted again; retries might never end
	}
	return rest, nil
}
