package client

import (
	"context"

	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/client/keyspb"
)

// History lists the retained changes of a key, newest first, with the time and the client of each.
// etcd does not implement it.
func (c *Client) History(
	ctx context.Context, req *keyspb.HistoryRequest,
) (*keyspb.HistoryResponse, error) {
	return invoke(ctx, c, read,
		func(ctx context.Context, conn *grpc.ClientConn) (*keyspb.HistoryResponse, error) {
			return keyspb.NewHistoryClient(conn).Key(ctx, req)
		})
}

// CheckUndo predicts whether the deletion of a range could be undone. etcd does not implement it.
func (c *Client) CheckUndo(
	ctx context.Context, req *keyspb.UndoCheckRequest,
) (*keyspb.UndoCheckResponse, error) {
	return invoke(ctx, c, read,
		func(ctx context.Context, conn *grpc.ClientConn) (*keyspb.UndoCheckResponse, error) {
			return keyspb.NewUndoClient(conn).Check(ctx, req)
		})
}

// Sizes returns the size, history and growth of a prefix, and of the largest prefixes and keys
// under it. etcd does not implement it.
func (c *Client) Sizes(
	ctx context.Context, req *keyspb.SizesRequest,
) (*keyspb.SizesResponse, error) {
	return invoke(ctx, c, read,
		func(ctx context.Context, conn *grpc.ClientConn) (*keyspb.SizesResponse, error) {
			return keyspb.NewSizesClient(conn).List(ctx, req)
		})
}

// QuotaSet creates the quota of a prefix, or replaces its limits. etcd does not implement it.
func (c *Client) QuotaSet(
	ctx context.Context, req *keyspb.QuotaSetRequest,
) (*keyspb.QuotaSetResponse, error) {
	return invoke(ctx, c, write,
		func(ctx context.Context, conn *grpc.ClientConn) (*keyspb.QuotaSetResponse, error) {
			return keyspb.NewQuotasClient(conn).Set(ctx, req)
		})
}

// QuotaDelete removes the quota of a prefix. etcd does not implement it.
func (c *Client) QuotaDelete(
	ctx context.Context, req *keyspb.QuotaDeleteRequest,
) (*keyspb.QuotaDeleteResponse, error) {
	return invoke(ctx, c, write,
		func(ctx context.Context, conn *grpc.ClientConn) (*keyspb.QuotaDeleteResponse, error) {
			return keyspb.NewQuotasClient(conn).Delete(ctx, req)
		})
}

// QuotaList lists the quotas whose prefix the user may read. etcd does not implement it.
func (c *Client) QuotaList(
	ctx context.Context, req *keyspb.QuotaListRequest,
) (*keyspb.QuotaListResponse, error) {
	return invoke(ctx, c, read,
		func(ctx context.Context, conn *grpc.ClientConn) (*keyspb.QuotaListResponse, error) {
			return keyspb.NewQuotasClient(conn).List(ctx, req)
		})
}

// DryRun predicts whether a member would accept the next transaction of a series. It writes
// nothing. etcd does not implement it.
func (c *Client) DryRun(
	ctx context.Context, req *keyspb.DryRunRequest,
) (*keyspb.DryRunResponse, error) {
	return invoke(ctx, c, read,
		func(ctx context.Context, conn *grpc.ClientConn) (*keyspb.DryRunResponse, error) {
			return keyspb.NewDryRunClient(conn).Txn(ctx, req)
		})
}
