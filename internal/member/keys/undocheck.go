package keys

import (
	"context"
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
)

// Retention describes how long the member keeps the values that are deleted now.
type Retention struct {
	// IsArchived is set if a working archive has a copy of the history.
	IsArchived bool
	// SpareBytes is how much the database may grow before its newest history is about to be
	// compacted. It may be negative, and is math.MaxInt64 if growth causes no compaction.
	SpareBytes int64
}

// CheckUndo predicts whether the deletion of a range could be undone. The caller must be allowed to
// delete the range. The prediction needs no quorum, so that it does not delay the deletion.
func (s *Service) CheckUndo(
	ctx context.Context, req *keyspb.UndoCheckRequest,
) (*keyspb.UndoCheckResponse, error) {
	deletion := &pb.DeleteRangeRequest{Key: req.Key, RangeEnd: req.RangeEnd}
	if err := command.Check(deletion); err != nil {
		return nil, err
	}
	_, err := s.Auth.AllowCaller(ctx, auth.CallerFrom(ctx), s.Auth.MayExecute(deletion))
	if err != nil {
		return nil, err
	}
	retention := s.Retention()
	resp := &keyspb.UndoCheckResponse{Archived: retention.IsArchived}
	if retention.IsArchived || retention.SpareBytes == math.MaxInt64 {
		return resp, nil
	}
	scan, err := s.Requests.BeginScan(ctx, nil)
	defer scan.End()
	if err != nil {
		return nil, err
	}
	// The tombstones of many small keys take nearly as much space again as the keys.
	cost, err := s.Store.DeleteCost([]*pb.DeleteRangeRequest{deletion}, math.MaxInt64)
	if err != nil {
		return nil, err
	}
	resp.CompactedSoon = cost.Keys > 0 && cost.TombstoneBytes > retention.SpareBytes
	return resp, nil
}
