package keys

import (
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/keyspace"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/request"
)

// QuotaSet creates the quota of a prefix, or replaces its limits. It requires the root role.
func (s *Service) QuotaSet(
	ctx context.Context, req *keyspb.QuotaSetRequest,
) (*keyspb.QuotaSetResponse, error) {
	c := command.QuotaChange{
		Prefix: string(req.Prefix), MaxKeys: req.MaxKeys, MaxBytes: req.MaxBytes,
	}
	if c.Deletes() {
		return nil, fmt.Errorf("%w: it has no limit: specify a maximum number of keys or bytes",
			store.ErrInvalidQuota)
	}
	return changeQuota[*keyspb.QuotaSetResponse](ctx, s, c)
}

// QuotaDelete removes the quota of a prefix. It requires the root role.
func (s *Service) QuotaDelete(
	ctx context.Context, req *keyspb.QuotaDeleteRequest,
) (*keyspb.QuotaDeleteResponse, error) {
	c := command.QuotaChange{Prefix: string(req.Prefix)}
	return changeQuota[*keyspb.QuotaDeleteResponse](ctx, s, c)
}

func changeQuota[R proto.Message](
	ctx context.Context, s *Service, c command.QuotaChange,
) (none R, err error) {
	if err := c.Check(); err != nil {
		return none, err
	}
	req := new(pb.InternalRaftRequest)
	command.SetExtension(req, command.Extension{Quota: &c})
	return request.Write[R](ctx, s.Requests, req)
}

// QuotaList returns the quotas whose whole prefix the caller may read, sorted by prefix.
func (s *Service) QuotaList(
	ctx context.Context, req *keyspb.QuotaListRequest,
) (*keyspb.QuotaListResponse, error) {
	if err := s.Local.ReadBarrier(ctx, req.Serializable); err != nil {
		return nil, err
	}
	quotas := s.Store.Quotas()
	_, err := s.Auth.Allow(ctx, func(table *auth.State, who auth.Identity) error {
		if err := table.RequireUser(who); err != nil {
			return err
		}
		readable := quotas[:0]
		for _, q := range quotas {
			key, end := keyspace.PrefixRange(q.Prefix)
			switch err := table.ReadKeys(who, key, end); {
			case err == nil:
				readable = append(readable, q)
			case !errors.Is(err, auth.ErrPermissionDenied):
				return err
			}
		}
		quotas = readable
		return nil
	})
	if err != nil {
		return nil, err
	}
	resp := &keyspb.QuotaListResponse{Header: s.Local.FillHeader(nil)}
	for _, q := range quotas {
		m := q.Message()
		m.Rejected, m.Rejecting = int64(q.Rejected), q.Rejecting()
		resp.Quotas = append(resp.Quotas, m)
	}
	return resp, nil
}
