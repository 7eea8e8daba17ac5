package session

import (
	"bytes"
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client"
)

// A session joins a queue with one request: "create the key unless it exists". If that request
// times out, it can still be applied at any later time, and then creates a key that no caller
// releases. The session watches for such a key and deletes it; see latekey.go.
//
// Every lock library derives the same key from the lease, so that key may also be a lock that
// another library holds. Where the session could not tell them apart, it creates the key under a
// temporary *staging lease*, and moves it:
//
//	absent --- create ---> staged --- move ---> queued (attached to the session's lease)
//	   ^                      |                    |
//	   +-- revoke the lease --+                    |
//	   +-- delete, if the create revision matches -+
//
// Revoking the staging lease settles a create request in one step. If the request was applied, its
// key is deleted. If not, it will be rejected, because its lease no longer exists. No other key is
// affected. A move needs no settling, because the create revision is known by then, and both the
// move and the deletion are conditional on it.

// errStagingLost is returned when a staging lease or a staged key is gone, so the call must retry.
var errStagingLost = errors.New("the staging lease has ended")

// enqueue creates the session's key. If the key exists, update selects whether it gets the value.
func (s *Session) enqueue(ctx context.Context, c *call, value []byte, update bool) error {
	ctx, cancel := s.With(ctx)
	defer cancel()
	if err := s.finishLeaving(ctx, string(c.turn.Key)); err != nil {
		return err
	}
	kv, err := s.createKey(ctx, c, value)
	for errors.Is(err, errStagingLost) {
		kv, err = s.createKey(ctx, c, value)
	}
	if err != nil {
		return err
	}
	if s.isInherited(c.turn) {
		c.created = c.turn.Token
	}
	if update && !bytes.Equal(kv.Value, value) {
		return c.turn.Proclaim(ctx, value)
	}
	return nil
}

// needsStaging reports whether the session could not watch for a late key.
func (s *Session) needsStaging() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.exposed.Load() || len(s.late) >= maxLateKeys
}

// isInherited reports whether the key of t is from the previous process of a resumed session. That
// process is gone, so a call that fails must delete the key.
func (s *Session) isInherited(t *Turn) bool {
	mayBeOfAnotherLibrary := s.exposed.Load() && t.Token > s.openedAt
	return s.resumed && !mayBeOfAnotherLibrary && !s.isQueued(t)
}

// createKey creates or finds the key, and ensures that it is attached to the session's lease.
func (s *Session) createKey(ctx context.Context, c *call, value []byte) (*mvccpb.KeyValue, error) {
	if !s.needsStaging() {
		kv, err := s.createAndMove(ctx, c, value, s.lease)
		if c.unsettled {
			s.expectLateKey(string(c.turn.Key))
		}
		return kv, err
	}
	lease, err := s.staging.take(ctx)
	if errors.Is(err, errLeaseLimit) {
		// Another client's leak must not stop a session that already has its lease.
		return s.createAndMove(ctx, c, value, s.lease)
	}
	if err != nil {
		return nil, err
	}
	kv, err := s.createAndMove(ctx, c, value, lease.id)
	// After an error, the lease may still have the key.
	c.unsettled = c.unsettled || err != nil
	if c.unsettled {
		s.staging.retire(lease)
	} else {
		s.staging.putBack(lease)
	}
	return kv, err
}

// createAndMove creates the key under lease unless the key exists. It sets the token of c.turn.
func (s *Session) createAndMove(
	ctx context.Context, c *call, value []byte, lease int64,
) (*mvccpb.KeyValue, error) {
	t := c.turn
	var resp *pb.TxnResponse
	err := s.retry(ctx, func(ctx context.Context) (err error) {
		resp, err = s.client.Txn(ctx, &pb.TxnRequest{
			Compare: []*pb.Compare{createdAt(t.Key, 0)},
			Success: []*pb.RequestOp{putOp(&pb.PutRequest{Key: t.Key, Value: value, Lease: lease})},
			Failure: []*pb.RequestOp{getOp(&pb.RangeRequest{Key: t.Key})},
		})
		// A successful retry does not settle this request, which may still be on its way.
		c.unsettled = c.unsettled || errors.Is(err, client.ErrUnknown)
		return err
	})
	if status.Code(err) == codes.NotFound && lease != s.lease {
		return nil, errStagingLost
	}
	if err != nil {
		return nil, err
	}

	kv := &mvccpb.KeyValue{
		Value: value, Lease: lease, CreateRevision: resp.GetHeader().GetRevision(),
	}
	if !resp.Succeeded {
		kv = resp.GetResponses()[0].GetResponseRange().GetKvs()[0]
	}
	t.Token = kv.CreateRevision
	// Only this session stages keys under this name. Any other key that already exists belongs to
	// another call or library, which is responsible for deleting it.
	if !resp.Succeeded && !isStagingLease(kv.Lease, s.lease) {
		return kv, nil
	}
	c.created = t.Token
	if kv.Lease == s.lease {
		return kv, nil
	}
	err = t.doIfQueued(ctx, putOp(&pb.PutRequest{Key: t.Key, IgnoreValue: true, Lease: s.lease}))
	if errors.Is(err, ErrDeleted) {
		return nil, errStagingLost
	}
	return kv, err
}
