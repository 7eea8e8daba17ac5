package etcd

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/api/etcd/v3lockpb"
	"github.com/kvorum/kvorum/internal/kv/lockqueue"
)

// lockServer implements the v3lockpb.Lock service with ordinary keys and leases.
type lockServer struct {
	v3lockpb.UnimplementedLockServer
	member *Member
}

// errSessionExpired is returned to a client whose lease expires while it waits for the lock. The
// text is etcd's.
var errSessionExpired = errors.New("mutex: session is expired")

// Lock blocks until the caller holds the lock. CreateRevision in the response is the fencing token.
func (s *lockServer) Lock(
	ctx context.Context, req *v3lockpb.LockRequest,
) (*v3lockpb.LockResponse, error) {
	w, header, err := acquire(ctx, s.member, req.Name, req.Lease, nil, false)
	if err != nil {
		return nil, queueStatus(err, errSessionExpired)
	}
	return &v3lockpb.LockResponse{Header: header, Key: w.Key, CreateRevision: w.Created}, nil
}

// Unlock releases the lock. If the request has a fencing token, the lock is released only if the
// token matches.
func (s *lockServer) Unlock(
	ctx context.Context, req *v3lockpb.UnlockRequest,
) (*v3lockpb.UnlockResponse, error) {
	var header *pb.ResponseHeader
	if req.CreateRevision != 0 {
		w := lockqueue.Waiter{Key: req.Key, Created: req.CreateRevision}
		resp, err := w.Release(ctx, queueMember{s.member})
		if err != nil {
			return nil, concurrencyStatus(err)
		}
		header = resp.Header
	} else {
		resp, err := s.member.Keys.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: req.Key})
		if err != nil {
			return nil, concurrencyStatus(err)
		}
		header = resp.Header
	}
	return &v3lockpb.UnlockResponse{Header: header}, nil
}
