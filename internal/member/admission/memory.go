package admission

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/cluster/traffic"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// Errors for writes that the memory budget cannot take. Such a write was not applied.
var (
	// ErrOutOfMemory is returned for a write that adds data while the budget is nearly used up.
	ErrOutOfMemory = errors.New("memory budget exceeded; nothing was written: retry later; if " +
		"this persists, " + health.MemoryRemedy)
	// ErrDeleteTooLarge is returned for a delete that would exceed the budget. A deleted key needs
	// more memory than before until the history is compacted.
	ErrDeleteTooLarge = errors.New("too many keys to delete at once within the memory budget; " +
		"nothing was deleted: raise --memory-budget, or delete smaller ranges and compact the " +
		"history after each (" + health.CompactionRisk + ")")
	// ErrLeaseTooLarge is returned for a put that would attach another key to a lease whose keys
	// cannot be deleted within the budget. The expiry of that lease could not be rejected.
	ErrLeaseTooLarge = errors.New("too many keys on one lease for the memory budget; nothing was " +
		"written: use several leases, or raise --memory-budget")
)

// kubernetesCompactionKey is the key that the Kubernetes API server writes before each compaction.
const kubernetesCompactionKey = "compact_rev_key"

// writePressure returns the stage that applies to the cluster's writes.
func (c *Cluster) writePressure() Pressure {
	if c.spared.Load() {
		return min(c.Pressure(), Shrinking)
	}
	return c.Pressure()
}

// admitGrowth applies the memory pressure to a write, unless the write helps to free memory.
func (c *Cluster) admitGrowth(t *Ticket) error {
	if t.Kind != Write || c.writePressure() < Throttling {
		return nil
	}
	if growthBytes(t) == 0 {
		return nil
	}
	return ErrWait
}

// growthBytes returns what a write may add to the database, or 0 if it helps to free space.
func growthBytes(t *Ticket) int64 {
	txn, _ := t.Message.(*pb.TxnRequest)
	cost := command.Cost(t.Message)
	if cost <= budget.SmallBytes && putsOnlyCompactionKey(txn) {
		return 0
	}
	return cost
}

func putsOnlyCompactionKey(txn *pb.TxnRequest) bool {
	ops := txn.GetSuccess()
	return len(ops) == 1 && string(ops[0].GetRequestPut().GetKey()) == kubernetesCompactionKey &&
		command.Cost(&pb.TxnRequest{Failure: txn.Failure}) == 0
}

func (c *Cluster) awaitGrowth(ctx context.Context, t *Ticket) error {
	if err := c.member.Authorize(ctx, *t.Caller, t.Message); err != nil {
		return err
	}
	if c.writePressure() == Throttling {
		if c.delayedWrites.Add(1); !wait.For(ctx, time.Duration(c.writeDelay.Load())) {
			return context.Cause(ctx)
		}
	}
	if c.writePressure() == Rejecting {
		c.rejectedWrites.Add(1)
		return ErrOutOfMemory
	}
	return nil
}

func (c *Cluster) admitDelete(t *Ticket) error {
	if t.Kind == Write && t.Scan && c.Limits().TotalBytes != 0 && len(rangeDeletes(t)) > 0 {
		return ErrWait
	}
	return nil
}

// checkDelete reserves the memory for the keys that a write may delete.
func (c *Cluster) checkDelete(ctx context.Context, t *Ticket) error {
	if err := c.member.Authorize(ctx, *t.Caller, t.Message); err != nil {
		return err
	}
	cost, err := c.member.Store.DeleteCost(rangeDeletes(t), c.Limits().UsableBytes)
	if err != nil {
		return err
	}
	// Every member applies the delete, and the watchers of the other members are unknown.
	mayBeWatched := c.member.Hub.Recording() || len(c.member.Store.Members()) > 1
	return c.reserveDelete(cost, mayBeWatched)
}

// rangeDeletes returns the deletes of key ranges in a request, from both branches of a transaction.
func rangeDeletes(t *Ticket) (all []*pb.DeleteRangeRequest) {
	traffic.Walk(t.Message, nil, func(op, _ any) {
		if del, ok := op.(*pb.DeleteRangeRequest); ok && len(del.RangeEnd) > 0 {
			all = append(all, del)
		}
	})
	return all
}

func (c *Cluster) admitLeasedPut(t *Ticket) error {
	if t.Kind == Write && c.limits.Load().TotalBytes != 0 && len(c.putsOnFullLeases(t)) > 0 {
		return ErrWait
	}
	return nil
}

// checkLeasedPut lets a write update the keys that a full lease already has.
func (c *Cluster) checkLeasedPut(ctx context.Context, t *Ticket) error {
	if err := c.member.Authorize(ctx, *t.Caller, t.Message); err != nil {
		return err
	}
	for _, put := range c.putsOnFullLeases(t) {
		resp, err := c.member.Store.Range(ctx, &pb.RangeRequest{Key: put.Key})
		if err != nil {
			return err
		}
		if len(resp.Kvs) == 0 || resp.Kvs[0].Lease != put.Lease {
			return ErrLeaseTooLarge
		}
	}
	return nil
}

// putsOnFullLeases returns the puts of a request whose lease must not get more keys.
func (c *Cluster) putsOnFullLeases(t *Ticket) (all []*pb.PutRequest) {
	traffic.Walk(t.Message, nil, func(op, _ any) {
		put, _ := op.(*pb.PutRequest)
		id := lease.ID(put.GetLease())
		if id != 0 && !c.canRevoke(c.member.Store.RevokeCost(id)) {
			all = append(all, put)
		}
	})
	return all
}
