package etcd

import (
	"context"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/watch"
)

// Locks and elections are both implemented as a queue of keys under a name. Each waiter creates a
// key attached to its lease, and the oldest key holds the lock or the leadership. The key's create
// revision is the fencing token, which increases from one holder to the next (R21 in
// docs/internals/invariants.md).
//
// Requests with the same lease share a key. A request that gives up may do so long after a retry
// has acquired the lock through another member, so it deletes the key only if that is impossible:
// if the key is not first in the queue, or if the request created it and it is unmodified. For the
// second rule, a request never succeeds with an unmodified key that it did not create.

const (
	// defaultLeaseTTL is the TTL in seconds of the lease granted for a request that has none, as in
	// etcd. That lease is not kept alive.
	defaultLeaseTTL = 60
	// leaveTimeout limits the time to delete the key of a waiter that has given up.
	leaveTimeout = 5 * time.Second
)

// waiter is one client's key in the queue.
type waiter struct {
	prefix []byte // the queue's key prefix
	key    []byte
	lease  int64
	// created is the key's create revision.
	created int64
	// existed is set if the lease already had this key.
	existed bool
}

// leaseOf returns lease, or grants a new lease if it is 0.
func leaseOf(ctx context.Context, m Member, lease int64) (int64, error) {
	if lease != 0 {
		return lease, nil
	}
	resp, err := m.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: defaultLeaseTTL})
	if err != nil {
		return 0, err
	}
	return resp.ID, nil
}

// queuePrefix returns the key prefix of the queue for name.
func queuePrefix(name []byte) []byte { return append(append([]byte{}, name...), '/') }

// enqueue adds a key for the lease at the end of the queue. If the lease already has a key there,
// enqueue also returns that key with its value. After an error the key may exist. It then stays
// until its lease ends, because a retry with the same lease may hold the lock through it.
func enqueue(
	ctx context.Context, m Member, name []byte, lease int64, value []byte,
) (p waiter, existing *mvccpb.KeyValue, header *pb.ResponseHeader, err error) {
	if lease, err = leaseOf(ctx, m, lease); err != nil {
		return waiter{}, nil, nil, err
	}
	p = waiter{prefix: queuePrefix(name), lease: lease}
	p.key = fmt.Appendf(p.prefix[:len(p.prefix):len(p.prefix)], "%x", lease)
	resp, err := m.Txn(ctx, &pb.TxnRequest{
		Compare: []*pb.Compare{createdAt(p.key, 0)},
		Success: []*pb.RequestOp{putOp(&pb.PutRequest{Key: p.key, Value: value, Lease: lease})},
		Failure: []*pb.RequestOp{rangeOp(&pb.RangeRequest{Key: p.key})},
	})
	if err != nil {
		return waiter{}, nil, nil, err
	}
	p.created = resp.Header.Revision
	if !resp.Succeeded {
		existing = resp.Responses[0].GetResponseRange().Kvs[0]
		p.created, p.existed = existing.CreateRevision, true
	}
	return p, existing, resp.Header, nil
}

// wait blocks until p is first in the queue. It returns the header of a read that saw, at one
// revision, both that no older key exists and that p's key still exists. The second check is needed
// because the lease may expire during the wait; in that case wait immediately returns the error
// passed as lost.
func (p waiter) wait(ctx context.Context, m Member, lost error) (*pb.ResponseHeader, error) {
	for {
		resp, err := m.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{
			rangeOp(&pb.RangeRequest{Key: p.key, KeysOnly: true}),
			rangeOp(&pb.RangeRequest{
				Key: p.prefix, RangeEnd: prefixEnd(p.prefix), MaxCreateRevision: p.created - 1,
				Limit: 1, SortTarget: pb.RangeRequest_CREATE, SortOrder: pb.RangeRequest_DESCEND,
				KeysOnly: true,
			}),
		}})
		if err != nil {
			return nil, err
		}
		own, before := resp.Responses[0].GetResponseRange().Kvs,
			resp.Responses[1].GetResponseRange().Kvs
		switch {
		case len(own) == 0 || own[0].CreateRevision != p.created:
			return nil, lost
		case len(before) == 0 && p.existed && own[0].ModRevision == p.created:
			if err := p.touch(ctx, m); err != nil {
				return nil, err
			}
			continue
		case len(before) == 0:
			return resp.Header, nil
		}
		if err := waitForDeletion(ctx, m, resp.Header.Revision+1, before[0].Key,
			p.key); err != nil {
			return nil, err
		}
	}
}

// touch increments the version of p's key, if the key still exists unmodified.
func (p waiter) touch(ctx context.Context, m Member) error {
	put := &pb.PutRequest{Key: p.key, IgnoreValue: true, IgnoreLease: true}
	_, err := m.Txn(ctx, &pb.TxnRequest{
		Compare: []*pb.Compare{modifiedAt(p.key, p.created)}, Success: []*pb.RequestOp{putOp(put)},
	})
	return err
}

// leave deletes the key of a waiter that has given up, unless another request may hold the lock
// through it. It runs even if ctx is canceled. If it fails, the key stays until its lease ends.
func (p waiter) leave(ctx context.Context, m Member) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaveTimeout)
	defer cancel()
	if !p.existed {
		resp, err := m.Txn(ctx, p.deleteIf(modifiedAt(p.key, p.created)))
		if err != nil || resp.Succeeded {
			return
		}
	}
	isFirst := createdAt(p.prefix, p.created-1)
	isFirst.RangeEnd, isFirst.Result = prefixEnd(p.prefix), pb.Compare_GREATER
	remove := &pb.RequestOp_RequestTxn{RequestTxn: p.deleteIf(createdAt(p.key, p.created))}
	_, _ = m.Txn(ctx, &pb.TxnRequest{
		Compare: []*pb.Compare{isFirst}, Failure: []*pb.RequestOp{{Request: remove}},
	})
}

// remove deletes p's key, unless the key has been recreated since.
func (p waiter) remove(ctx context.Context, m Member) (*pb.TxnResponse, error) {
	return m.Txn(ctx, p.deleteIf(createdAt(p.key, p.created)))
}

func (p waiter) deleteIf(condition *pb.Compare) *pb.TxnRequest {
	op := &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: p.key}}
	return &pb.TxnRequest{
		Compare: []*pb.Compare{condition}, Success: []*pb.RequestOp{{Request: op}},
	}
}

// waitForDeletion blocks until one of the keys is deleted at revision from or later, or until
// compaction makes that impossible to determine.
func waitForDeletion(ctx context.Context, m Member, from int64, keys ...[]byte) error {
	stream := m.NewWatch(ctx)
	defer stream.Close()
	for _, key := range keys {
		stream.Create(watch.Spec{Key: key, Start: from, NoPut: true})
	}
	return pump(ctx, stream, func(mvcc.Event, int64) (bool, error) { return false, nil })
}

// follow calls visit for each event in a range, in order. It stops when visit returns false or an
// error, or when events have been compacted.
func follow(
	ctx context.Context, m Member, spec watch.Spec,
	visit func(e mvcc.Event, revision int64) (more bool, err error),
) error {
	stream := m.NewWatch(ctx)
	defer stream.Close()
	stream.Create(spec)
	return pump(ctx, stream, visit)
}

func pump(
	ctx context.Context, stream *watch.Stream,
	visit func(e mvcc.Event, revision int64) (more bool, err error),
) error {
	for {
		for r := stream.Next(); r != nil; r = stream.Next() {
			switch {
			case r.CompactRevision != 0:
				return nil // the caller reads the keys again
			case r.Canceled:
				return r.Reason
			}
			for _, e := range r.Events() {
				if more, err := visit(e, r.Revision); !more || err != nil {
					return err
				}
			}
		}
		select {
		case <-stream.Wake():
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// prefixEnd returns the range end for prefix, which must not be empty or end in 0xff.
func prefixEnd(prefix []byte) []byte {
	end := append([]byte{}, prefix...)
	end[len(end)-1]++
	return end
}

func createdAt(key []byte, revision int64) *pb.Compare {
	return &pb.Compare{
		Key: key, Target: pb.Compare_CREATE, Result: pb.Compare_EQUAL,
		TargetUnion: &pb.Compare_CreateRevision{CreateRevision: revision},
	}
}

func modifiedAt(key []byte, revision int64) *pb.Compare {
	return &pb.Compare{
		Key: key, Target: pb.Compare_MOD, Result: pb.Compare_EQUAL,
		TargetUnion: &pb.Compare_ModRevision{ModRevision: revision},
	}
}

func putOp(r *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: r}}
}

func rangeOp(r *pb.RangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}}
}
