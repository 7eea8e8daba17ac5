package keys

import (
	"cmp"
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/keyspace"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/member/access"
)

// Children lists the direct children of a prefix. The caller must be allowed to read the whole
// prefix. If stale is set, the read needs no quorum and may return stale data.
func (s *Service) Children(ctx context.Context, b mvcc.ListRequest, stale bool) (*mvcc.Listing,
	error) {
	scan, err := s.Requests.BeginScan(ctx, nil)
	defer scan.End()
	if err != nil {
		return nil, err
	}
	grant, err := s.browse(ctx, b.Prefix, true, stale, b.Revision)
	if err != nil {
		return nil, err
	}
	level, err := s.Store.Children(b)
	if err != nil {
		return nil, err
	}
	return level, grant.Validate()
}

// Deleted finds the most recently deleted keys of a range, which the caller must be allowed to
// read.
func (s *Service) Deleted(
	ctx context.Context, q mvcc.DeletedRequest, stale bool,
) (mvcc.DeletedPage, error) {
	if err := s.Local.ReadBarrier(ctx, stale); err != nil {
		return mvcc.DeletedPage{}, err
	}
	key, end := []byte(cmp.Or(q.From, "\x00")), []byte(cmp.Or(q.End, "\x00"))
	var allowed access.Access
	err := s.Auth.Audit.AllowRead(ctx, "Browse", key, end, func() (err error) {
		allowed, err = s.Auth.AllowCaller(ctx, auth.CallerFrom(ctx), access.MayRead(key, end))
		return err
	})
	if err != nil {
		return mvcc.DeletedPage{}, err
	}
	found, err := s.Store.Deleted(q)
	if err != nil {
		return mvcc.DeletedPage{}, err
	}
	return found, allowed.Validate()
}

// browse waits for the read barrier and checks that the caller may read the key or prefix.
func (s *Service) browse(
	ctx context.Context, key string, prefix, stale bool, revision int64,
) (access.Access, error) {
	if err := s.Local.ReadBarrierAt(ctx, stale, revision); err != nil {
		return access.Access{}, err
	}
	req := &pb.RangeRequest{Key: []byte(key)}
	if prefix {
		req.Key, req.RangeEnd = keyspace.PrefixRange(key)
	}
	var allowed access.Access
	err := s.Auth.Audit.AllowRead(ctx, "Browse", req.Key, req.RangeEnd, func() (err error) {
		allowed, err = s.Auth.AllowCaller(ctx, auth.CallerFrom(ctx),
			s.Auth.MayExecute(req))
		return err
	})
	return allowed, err
}
