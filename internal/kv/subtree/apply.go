package subtree

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// opOverheadBytes is an upper bound for the encoding of one operation and its precondition, without
// the key and the value.
const opOverheadBytes = 64

// ErrConflict is returned by Apply if a key no longer has the planned revision.
var ErrConflict = errors.New("another client changed one of the keys after it was read")

// Limits are the cluster's limits for one transaction.
type Limits struct {
	TxnOps       int
	RequestBytes int
}

// Batch is one transaction of a plan.
type Batch struct {
	Txn *pb.TxnRequest
	// Changes is the number of changes in Txn.
	Changes int
}

// Batches splits the plan into transactions. A change that exceeds the limits on its own gets its
// own transaction. Deletions come last, so that an interrupted import has removed nothing before it
// has written every key.
func (p *Plan) Batches(limits Limits) []Batch {
	var out []Batch
	var sizeBytes int
	// The margin is for the request's header, which includes the user.
	maxBytes := limits.RequestBytes - limits.RequestBytes/16
	for _, deletions := range []bool{false, true} {
		for _, c := range p.Changes {
			if (c.Action == Delete) != deletions {
				continue
			}
			ops, n := 1, 2*len(c.Key)+len(c.Value)+opOverheadBytes
			if c.From != nil {
				ops, n = 2, n+2*len(c.From.Key)+opOverheadBytes
			}
			if len(out) == 0 || len(out[len(out)-1].Txn.Success)+ops > limits.TxnOps ||
				sizeBytes+n > maxBytes {
				out, sizeBytes = append(out, Batch{Txn: &pb.TxnRequest{}}), 0
			}
			last := &out[len(out)-1]
			c.addTo(last.Txn)
			last.Changes++
			sizeBytes += n
		}
	}
	return out
}

// Apply executes the batches in order and stops at the first failure. It returns the number of
// changes that are known to be applied, and the revision of the last one. It calls progress with
// that number after each batch.
func Apply(
	ctx context.Context, execute func(context.Context, *pb.TxnRequest) (*pb.TxnResponse, error),
	batches []Batch, progress func(applied int),
) (applied int, revision int64, err error) {
	for _, b := range batches {
		resp, err := execute(ctx, b.Txn)
		if err == nil && !resp.Succeeded {
			err = ErrConflict
		}
		if err != nil {
			return applied, revision, err
		}
		applied, revision = applied+b.Changes, resp.Header.GetRevision()
		progress(applied)
	}
	return applied, revision, nil
}
