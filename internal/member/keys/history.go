package keys

import (
	"context"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/kv/attribution"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
)

// maxHistoryChanges limits the number of changes in one response of KeyHistory.
const maxHistoryChanges = 1000

// KeyHistory returns the retained changes of a key with their attribution, newest first. The caller
// must be allowed to read the key.
func (s *Service) KeyHistory(
	ctx context.Context, req *keyspb.HistoryRequest,
) (*keyspb.HistoryResponse, error) {
	if len(req.Key) == 0 {
		return nil, store.ErrEmptyKey
	}
	q := mvcc.HistoryRequest{
		Key: string(req.Key), Before: req.Before, Limit: maxHistoryChanges,
		MaxValueBytes: max(req.MaxValueBytes, 0),
	}
	if req.Limit > 0 {
		q.Limit = int(min(req.Limit, maxHistoryChanges))
	}
	changes, more, err := s.keyHistory(ctx, q, req.Serializable)
	if err != nil {
		return nil, err
	}
	resp := &keyspb.HistoryResponse{
		Header: s.Local.FillHeader(nil), More: more,
		CompactRevision: max(s.Store.CompactRevision(), 0),
	}
	for _, c := range changes {
		resp.Changes = append(resp.Changes, &keyspb.Change{
			Revision: c.Revision, Deleted: c.Deleted, Version: c.Version, Lease: c.Lease,
			Value: []byte(c.Value), ValueBytes: c.ValueBytes,
			Attribution: attribution.Decode(c.Attribution),
		})
	}
	return resp, nil
}

// ChangesOf is like KeyHistory, without the values.
func (s *Service) ChangesOf(
	ctx context.Context, key string, before int64, limit int, stale bool,
) (changes []mvcc.KeyChange, more bool, err error) {
	return s.keyHistory(ctx, mvcc.HistoryRequest{Key: key, Before: before, Limit: limit}, stale)
}

func (s *Service) keyHistory(
	ctx context.Context, q mvcc.HistoryRequest, stale bool,
) (changes []mvcc.KeyChange, more bool, err error) {
	scan, err := s.Requests.BeginScan(ctx, nil)
	defer scan.End()
	if err != nil {
		return nil, false, err
	}
	access, err := s.browse(ctx, q.Key, false, stale, 0)
	if err != nil {
		return nil, false, err
	}
	if changes, more, err = s.Store.KeyHistory(q); err != nil {
		return nil, false, err
	}
	return changes, more, access.Validate()
}
