package lockqueue

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/driver"
)

// ErrLost is returned when a waiter's key has been deleted, usually because its lease has expired.
var ErrLost = errors.New("the key was deleted from the queue")

// Member executes a waiter's requests.
type Member interface {
	// Txn is linearizable. If a write may have been applied, its error wraps driver.ErrUnknown.
	Txn(context.Context, *pb.TxnRequest) (*pb.TxnResponse, error)
	// AwaitDeletion blocks until one of the keys is deleted at revision from or later. It may
	// return earlier.
	AwaitDeletion(ctx context.Context, from int64, keys ...[]byte) error
}

// Waiter is one request in a queue. It is not safe for concurrent use.
type Waiter struct {
	Key   []byte
	Lease int64
	// Created is the key's create revision, or 0 while that is not known.
	Created int64
	// Enqueued is the header of the write that created or found the key.
	Enqueued *pb.ResponseHeader

	prefix, end []byte // the range of the queue
	// existed is set unless this request is known to have created the key.
	existed bool
	// waited is set once the request has waited for another key.
	waited bool
	// unknown is the error of a write that may have created the key.
	unknown error
}

// Range returns the keys of the named queue.
func Range(name []byte) (prefix, end []byte) {
	return fmt.Appendf(nil, "%s/", name), fmt.Appendf(nil, "%s%c", name, '/'+1)
}

// New returns a request for the named queue.
func New(name []byte, lease int64) *Waiter {
	w := &Waiter{Key: fmt.Appendf(nil, "%s/%x", name, lease), Lease: lease}
	w.prefix, w.end = Range(name)
	return w
}

// Acquire joins the queue and blocks until the key is first in it. If the lease already has a key,
// update selects whether its value is replaced. After an error, the caller must call Leave until
// that succeeds.
func (w *Waiter) Acquire(
	ctx context.Context, m Member, value []byte, update bool,
) (*pb.ResponseHeader, error) {
	for again := false; ; again = true {
		var header *pb.ResponseHeader
		err := w.enqueue(ctx, m, value, update)
		if again && errors.Is(err, store.ErrLeaseNotFound) {
			return nil, ErrLost
		} else if err == nil {
			header, err = w.wait(ctx, m)
		}
		if !errors.Is(err, ErrLost) {
			return header, err
		}
		// An earlier request's cleanup can delete the key before this request has claimed it. That
		// is as if this request had arrived later. A deletion after that may be an unlock.
		if w.Created = 0; !w.existed || w.waited {
			return nil, err
		}
	}
}

func (w *Waiter) enqueue(ctx context.Context, m Member, value []byte, update bool) error {
	resp, err := m.Txn(ctx, &pb.TxnRequest{
		Compare: createdAt(w.Key, 0),
		Success: put(&pb.PutRequest{Key: w.Key, Value: value, Lease: w.Lease}),
		Failure: read(&pb.RangeRequest{Key: w.Key}),
	})
	if errors.Is(err, driver.ErrUnknown) {
		w.unknown = err
	}
	if err != nil {
		return err
	}
	w.Created, w.Enqueued, w.existed = resp.Header.Revision, resp.Header, !resp.Succeeded
	if w.existed {
		kv := resp.Responses[0].GetResponseRange().Kvs[0]
		if w.Created = kv.CreateRevision; update && !bytes.Equal(kv.Value, value) {
			_, err = w.Update(ctx, m, value)
		}
	}
	return err
}

// wait returns the header of a revision at which no older key exists and the waiter's key still
// does. The second check is needed because the lease may expire during the wait.
func (w *Waiter) wait(ctx context.Context, m Member) (*pb.ResponseHeader, error) {
	for {
		resp, err := m.Txn(ctx, &pb.TxnRequest{Success: read(
			&pb.RangeRequest{Key: w.Key, KeysOnly: true},
			&pb.RangeRequest{
				Key: w.prefix, RangeEnd: w.end, MaxCreateRevision: w.Created - 1, KeysOnly: true,
				Limit: 1, SortTarget: pb.RangeRequest_CREATE, SortOrder: pb.RangeRequest_DESCEND,
			},
		)})
		if err != nil {
			return nil, err
		}
		own, before := resp.Responses[0].GetResponseRange().Kvs,
			resp.Responses[1].GetResponseRange().Kvs
		switch {
		case len(own) == 0 || own[0].CreateRevision != w.Created:
			return nil, ErrLost
		case w.existed && own[0].ModRevision == w.Created: // claim the key
			resp, err = m.Txn(ctx, &pb.TxnRequest{
				Compare: modifiedAt(w.Key, w.Created),
				Success: put(&pb.PutRequest{Key: w.Key, IgnoreValue: true, IgnoreLease: true}),
			})
			if resp.GetSucceeded() && len(before) == 0 { // a key that was first stays first
				return resp.Header, nil
			}
		case len(before) > 0:
			w.waited = true
			err = m.AwaitDeletion(ctx, resp.Header.Revision+1, before[0].Key, w.Key)
		default:
			return resp.Header, nil
		}
		if err != nil {
			return nil, err
		}
	}
}

// Update replaces the key's value. It returns ErrLost if the key has been deleted since Created.
func (w *Waiter) Update(ctx context.Context, m Member, value []byte) (*pb.ResponseHeader, error) {
	resp, err := m.Txn(ctx, &pb.TxnRequest{
		Compare: createdAt(w.Key, w.Created),
		Success: put(&pb.PutRequest{Key: w.Key, Value: value, Lease: w.Lease}),
	})
	if err == nil && !resp.Succeeded {
		return nil, ErrLost
	}
	return resp.GetHeader(), err
}

// Release deletes the key, unless it has been recreated since Created.
func (w *Waiter) Release(ctx context.Context, m Member) (*pb.TxnResponse, error) {
	return m.Txn(ctx, w.deleteIf(createdAt(w.Key, w.Created)))
}

// Leave deletes the key of a failed request, unless another request may hold the lock through it.
// It is safe to repeat, and at any later time. It sends nothing if the request was rejected.
func (w *Waiter) Leave(ctx context.Context, m Member) error {
	if w.unknown != nil {
		if err := w.resolve(ctx, m); err != nil {
			return err
		}
		w.unknown = nil
	}
	if w.Created == 0 {
		return nil
	}
	if !w.existed {
		_, err := m.Txn(ctx, w.deleteIf(modifiedAt(w.Key, w.Created)))
		return err
	}
	isFirst := createdAt(w.prefix, w.Created-1)
	isFirst[0].RangeEnd, isFirst[0].Result = w.end, pb.Compare_GREATER
	release := &pb.RequestOp_RequestTxn{RequestTxn: w.deleteIf(createdAt(w.Key, w.Created))}
	_, err := m.Txn(ctx, &pb.TxnRequest{
		Compare: isFirst, Failure: []*pb.RequestOp{{Request: release}},
	})
	return err
}

// resolve sets Created if the write whose outcome was unknown may have created the key.
func (w *Waiter) resolve(ctx context.Context, m Member) error {
	result, err := driver.LateResult(w.unknown)
	if errors.Is(err, driver.ErrInFlight) {
		return err
	}
	if err == nil {
		if r, applied := result.(*store.Result); applied && r.Err == nil {
			if resp, _ := r.Response.(*pb.TxnResponse); resp.GetSucceeded() {
				w.Created, w.existed = resp.Header.Revision, false
			}
		}
		return nil
	}
	// The result is lost, so the key may be another request's.
	resp, err := m.Txn(ctx,
		&pb.TxnRequest{Success: read(&pb.RangeRequest{Key: w.Key, KeysOnly: true})})
	if err != nil {
		return err
	}
	if kvs := resp.Responses[0].GetResponseRange().Kvs; len(kvs) > 0 {
		w.Created, w.existed = kvs[0].CreateRevision, true
	}
	return nil
}

func (w *Waiter) deleteIf(condition []*pb.Compare) *pb.TxnRequest {
	op := &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: w.Key}}
	return &pb.TxnRequest{Compare: condition, Success: []*pb.RequestOp{{Request: op}}}
}

func createdAt(key []byte, revision int64) []*pb.Compare {
	return []*pb.Compare{{
		Key: key, Target: pb.Compare_CREATE, Result: pb.Compare_EQUAL,
		TargetUnion: &pb.Compare_CreateRevision{CreateRevision: revision},
	}}
}

func modifiedAt(key []byte, revision int64) []*pb.Compare {
	return []*pb.Compare{{
		Key: key, Target: pb.Compare_MOD, Result: pb.Compare_EQUAL,
		TargetUnion: &pb.Compare_ModRevision{ModRevision: revision},
	}}
}

func put(r *pb.PutRequest) []*pb.RequestOp {
	return []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: r}}}
}

func read(ranges ...*pb.RangeRequest) (ops []*pb.RequestOp) {
	for _, r := range ranges {
		ops = append(ops, &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}})
	}
	return ops
}
