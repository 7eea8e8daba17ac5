package server

import (
	"cmp"
	"context"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/server/access"
)

// Deleted finds the most recently deleted keys of a range, which the caller must be allowed to
// read.
func (s *Server) Deleted(
	ctx context.Context, q mvcc.DeletedRequest, stale bool,
) (mvcc.DeletedKeys, error) {
	if err := s.readBarrier(ctx, stale); err != nil {
		return mvcc.DeletedKeys{}, err
	}
	key, end := []byte(cmp.Or(q.From, "\x00")), []byte(cmp.Or(q.End, "\x00"))
	var allowed access.Access
	err := s.audit.AllowRead(ctx, "Browse", key, end, func() (err error) {
		allowed, err = s.authorizer.AllowCaller(ctx, auth.CallerFrom(ctx), mayRead(key, end))
		return err
	})
	if err != nil {
		return mvcc.DeletedKeys{}, err
	}
	found, err := s.store.Deleted(q)
	if err != nil {
		return mvcc.DeletedKeys{}, err
	}
	return found, allowed.Validate()
}
