package subtree

import (
	"context"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// opOverheadBytes is an upper bound for the encoding of one operation and its precondition, without
// the key and the value.
const opOverheadBytes = 64

// Limits are the cluster's limits for one transaction.
type Limits struct {
	TxnOps       int `json:"txn_ops"`
	RequestBytes int `json:"request_bytes"`
}

// usableBytes leaves a margin for the request's header, which includes the user.
func (l Limits) usableBytes() int { return l.RequestBytes - l.RequestBytes/16 }

// group classifies a change by its effect on the size of the keys. The changes of a group are
// always applied in the order of their keys. Saved plans store the values.
type group int

const (
	growing group = iota
	shrinking
	deleting
	groups
)

func (c Change) group() group {
	switch {
	case c.Action == Delete:
		return deleting
	case len(c.Key)+len(c.Value) < len(c.Old.GetKey())+len(c.Old.GetValue())+
		len(c.From.GetKey())+len(c.From.GetValue()):
		return shrinking
	}
	return growing
}

// Changes is a plan in memory or in a file. Plan and SavedPlan.Remaining implement it.
type Changes interface {
	// each passes the changes of some groups to visit, in the order of their keys.
	each(ctx context.Context, of []group, visit func(Change) error) error
}

func (p *Plan) each(_ context.Context, of []group, visit func(Change) error) error {
	for _, c := range p.Changes {
		if !slices.Contains(of, c.group()) {
			continue
		}
		if err := visit(c); err != nil {
			return err
		}
	}
	return nil
}

// Batch holds the changes of one transaction.
type Batch []Change

// Txn returns the transaction, which succeeds only if all keys have their planned revisions.
func (b Batch) Txn() *pb.TxnRequest {
	txn := &pb.TxnRequest{}
	for _, c := range b {
		c.addTo(txn)
	}
	return txn
}

func (b Batch) withoutValues() Batch {
	b = slices.Clone(b)
	for i := range b {
		b[i].Value = nil
	}
	return b
}

// EachBatch groups the changes into transactions in the order of a schedule, and passes them to
// visit. A change that exceeds the limits on its own gets its own transaction.
func (s Source) EachBatch(
	ctx context.Context, changes Changes, schedule Schedule, visit func(Batch) error,
) error {
	var batch Batch
	var batchOps, batchBytes int
	add := func(c Change) error {
		ops, sizeBytes := 1, 2*len(c.Key)+len(c.Value)+opOverheadBytes
		if c.From != nil {
			ops, sizeBytes = 2, sizeBytes+2*len(c.From.Key)+opOverheadBytes
		}
		fits := batchOps+ops <= s.Limits.TxnOps && batchBytes+sizeBytes <= s.Limits.usableBytes()
		if !fits && len(batch) > 0 {
			if err := visit(batch); err != nil {
				return err
			}
			batch, batchOps, batchBytes = nil, 0, 0
		}
		batch = append(batch, c)
		batchOps, batchBytes = batchOps+ops, batchBytes+sizeBytes
		return nil
	}
	phases := [][]group{{growing, shrinking}, {deleting}}
	if schedule.freesFirst {
		phases = [][]group{{shrinking, deleting}, {growing}}
	}
	for _, phase := range phases {
		if err := changes.each(ctx, phase, add); err != nil {
			return err
		}
	}
	if len(batch) == 0 {
		return nil
	}
	return visit(batch)
}
