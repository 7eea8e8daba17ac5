package keys

import (
	"cmp"
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/cluster/traffic"
	"github.com/kvorum/kvorum/internal/kv/keyspace"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/member/request"
	"github.com/kvorum/kvorum/internal/util/yield"
)

const defaultSizeDepth, defaultSizeRows = 1, 20

// Sizes returns the size of a prefix, and of the largest prefixes and keys under it. The caller
// must be allowed to read the whole prefix, because even a sum reveals something about its keys.
func (s *Service) Sizes(
	ctx context.Context, req *keyspb.SizesRequest,
) (resp *keyspb.SizesResponse, err error) {
	s.correctClientClock(req.Since)
	access, err := s.browse(ctx, string(req.Prefix), true, req.Serializable, 0)
	if err != nil {
		return nil, err
	}
	// The scan passes the history of all keys, even for a small prefix. With a revision, it is not
	// admitted as a small read.
	read := &pb.RangeRequest{CountOnly: true, Revision: s.Store.Revision()}
	read.Key, read.RangeEnd = keyspace.PrefixRange(string(req.Prefix))
	var yielder yield.Yielder
	err = s.Requests.Meter(ctx, read, func(metered request.Sender) (err error) {
		resp, err = s.scanSizes(ctx, req, func(visited int64) {
			_ = metered(traffic.OfCount(visited), func() error { return nil }) // nothing is sent
			yielder.Yield(ctx)
		})
		return err
	})
	if err != nil {
		return nil, err
	}
	return resp, access.Validate()
}

// scanSizes executes an admitted request. pause is mvcc.SizesRequest.Pause.
func (s *Service) scanSizes(
	ctx context.Context, req *keyspb.SizesRequest, pause func(visited int64),
) (_ *keyspb.SizesResponse, err error) {
	q := mvcc.SizesRequest{
		Prefix: string(req.Prefix), Separator: cmp.Or(string(req.Separator), "/"),
		Depth: int(min(cmp.Or(req.Depth, defaultSizeDepth), keyspb.MaxSizeDepth)),
		Limit: int(min(cmp.Or(req.Limit, defaultSizeRows), keyspb.MaxSizeRows)),
		Since: req.Since.GetRevision(), ByGrowth: req.ByGrowth, OnlyLargeKeys: req.OnlyLargeKeys,
		Pause: pause,
	}
	isTooEarly := false
	if millis := req.Since.GetUnixMillis(); millis != 0 {
		// No key is selected, so a doubtful time is no error. The response has the revision.
		q.Since, err = revisionAt(ctx, s.Store, mvcc.Selection{Key: "\x00"}, millis, 0)
		if early, ok := errors.AsType[tooEarlyError](err); ok {
			isTooEarly = true
			q.Since = early.revision
		} else if err != nil {
			return nil, err
		}
	} else if q.Since > s.Store.Revision() {
		return nil, mvcc.ErrFutureRev
	}
	sizes, err := s.Store.Sizes(ctx, q)
	if err != nil {
		return nil, err
	}
	sinceMillis, err := timeOf(s.Store, sizes.Since)
	if err != nil {
		return nil, err
	}
	return &keyspb.SizesResponse{
		Header: s.Local.Header(sizes.Revision), Rows: appendSizeRows(nil, sizes.Total, 0),
		Since:            &keyspb.Moment{Revision: sizes.Since, UnixMillis: sinceMillis},
		Shortened:        isTooEarly || (q.Since > 0 && sizes.Since > q.Since),
		CompactableBytes: sizes.CompactableBytes, RankingErrorBytes: sizes.RankingErrorBytes,
	}, nil
}

// appendSizeRows appends a row, its children, and the rest of it that they do not cover.
func appendSizeRows(rows []*keyspb.SizeRow, row *mvcc.SizeRow, depth uint32) []*keyspb.SizeRow {
	kind := keyspb.SizeRow_PREFIX
	if row.IsKey {
		kind = keyspb.SizeRow_KEY
	}
	rows = append(rows, sizeRowOf(row.Name, kind, depth, row.Size))
	for _, child := range row.Children {
		rows = appendSizeRows(rows, child, depth+1)
	}
	if other := row.Other(); len(row.Children) > 0 && other.Bytes() > 0 {
		rows = append(rows, sizeRowOf(row.Name, keyspb.SizeRow_OTHER, depth+1, other))
	}
	return rows
}

func sizeRowOf(name string, kind keyspb.SizeRow_Kind, depth uint32, s mvcc.Size) *keyspb.SizeRow {
	return &keyspb.SizeRow{
		Name: []byte(name), Kind: kind, Depth: depth, Keys: s.Keys, LiveBytes: s.LiveBytes,
		HistoryBytes: s.HistoryBytes, GrowthBytes: s.GrowthBytes, KeyGrowth: s.KeyGrowth,
		LiveGrowthBytes: s.LiveGrowthBytes,
	}
}
