package session

import (
	"bytes"
	"context"
	"strconv"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/client"
)

// Holder describes the holder of a lock or the leader of an election.
type Holder struct {
	// Key is the holder's key in the queue. Value is the leader's proclaimed value, and is empty
	// for a lock.
	Key, Value []byte
	// Token is the holder's fencing token. See Turn.Token.
	Token int64
	// Lease is the ID of the holder's lease. It is 0 for an unrelated key under the queue's prefix,
	// which blocks the queue until it is deleted.
	Lease int64
}

func holderOf(kv *mvccpb.KeyValue) *Holder {
	return &Holder{Key: kv.Key, Value: kv.Value, Token: kv.CreateRevision, Lease: ownerOf(kv)}
}

// ownerOf returns the lease of a key. For a staged key, it returns the lease that the key is about
// to move to, which is the last part of the key's name.
func ownerOf(kv *mvccpb.KeyValue) int64 {
	suffix := kv.Key[bytes.LastIndexByte(kv.Key, '/')+1:]
	named, err := strconv.ParseInt(string(suffix), 16, 64)
	if err == nil && isStagingLease(kv.Lease, named) {
		return named
	}
	return kv.Lease
}

// isMove reports whether a write has only moved a staged key to its session's lease.
func isMove(before, after *mvccpb.KeyValue) bool {
	return isStagingLease(before.Lease, after.Lease) && bytes.Equal(before.Value, after.Value)
}

// Current returns the holder of the named lock or election, or nil if there is none.
func Current(ctx context.Context, c *client.Client, name string) (*Holder, error) {
	kv, _, err := first(ctx, c, queuePrefix(name))
	if err != nil || kv == nil {
		return nil, err
	}
	return holderOf(kv), nil
}

// Observe calls tell with the current holder of the named lock or election, or nil if there is
// none, and again whenever the holder or its value changes. It runs until ctx is done or tell
// returns an error, and returns that error. Rapid changes may be coalesced, but the latest state is
// always delivered.
//
// Observe keeps retrying while the cluster is unreachable. requestTimeout limits each request; zero
// means DefaultRequestTimeout.
func Observe(
	ctx context.Context, c *client.Client, name string, requestTimeout time.Duration,
	tell func(*Holder) error,
) error {
	if requestTimeout == 0 {
		requestTimeout = DefaultRequestTimeout
	}
	return retrier{client: c, timeout: requestTimeout}.observe(ctx, queuePrefix(name), tell)
}

func (a retrier) observe(ctx context.Context, prefix []byte, tell func(*Holder) error) error {
	for {
		var kv *mvccpb.KeyValue
		var revision int64
		err := a.retry(ctx, func(ctx context.Context) (err error) {
			kv, revision, err = first(ctx, a.client, prefix)
			return err
		})
		if err != nil {
			return err
		}
		changes := &pb.WatchCreateRequest{StartRevision: revision + 1}
		if kv == nil {
			err = tell(nil)
			changes.Key, changes.RangeEnd = prefix, queueEnd(prefix)
			changes.Filters = []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NODELETE}
		} else {
			err = tell(holderOf(kv))
			changes.Key = kv.Key
		}
		if err != nil {
			return err
		}
		if err := a.watch(ctx, changes, func(resp *pb.WatchResponse) error {
			for _, e := range resp.Events {
				if kv == nil || e.Type == mvccpb.Event_DELETE {
					return errChanged // the holder has changed
				}
				before := kv
				kv = e.Kv
				if isMove(before, kv) {
					continue
				}
				if err := tell(holderOf(kv)); err != nil {
					return err
				}
			}
			return nil
		}); err != nil {
			return err
		}
	}
}

// first returns the key under prefix with the lowest create revision, or nil if there is none, and
// the revision of the read.
func first(
	ctx context.Context, c kvClient, prefix []byte,
) (kv *mvccpb.KeyValue, revision int64, err error) {
	resp, err := c.Range(ctx, &pb.RangeRequest{
		Key: prefix, RangeEnd: queueEnd(prefix), Limit: 1, SortTarget: pb.RangeRequest_CREATE,
		SortOrder: pb.RangeRequest_ASCEND,
	})
	if err != nil {
		return nil, 0, err
	}
	if len(resp.Kvs) > 0 {
		kv = resp.Kvs[0]
	}
	return kv, resp.GetHeader().GetRevision(), nil
}
