package etcd

import (
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/admission"
)

// historyServer implements the kvorum.v1.History service.
type historyServer struct {
	keyspb.UnimplementedHistoryServer
	member KeyService
}

// Key lists the changes of a key.
func (s *historyServer) Key(
	ctx context.Context, req *keyspb.HistoryRequest,
) (*keyspb.HistoryResponse, error) {
	return respond(s.member.KeyHistory(ctx, req))
}

// pastServer implements the kvorum.v1.Past service.
type pastServer struct {
	keyspb.UnimplementedPastServer
	member KeyService
}

// Range reads keys at a moment.
func (s *pastServer) Range(req *keyspb.PastRangeRequest, stream keyspb.Past_RangeServer) error {
	return Status(s.member.PastRange(stream.Context(), req, stream.Send))
}

// Changes lists the changes between two moments.
func (s *pastServer) Changes(req *keyspb.ChangesRequest, stream keyspb.Past_ChangesServer) error {
	return Status(s.member.Changes(stream.Context(), req, stream.Send))
}

// undoServer implements the kvorum.v1.Undo service.
type undoServer struct {
	keyspb.UnimplementedUndoServer
	member KeyService
}

// Check predicts whether a deletion could be undone.
func (s *undoServer) Check(
	ctx context.Context, req *keyspb.UndoCheckRequest,
) (*keyspb.UndoCheckResponse, error) {
	return respond(s.member.CheckUndo(ctx, req))
}

// sizesServer implements the kvorum.v1.Sizes service.
type sizesServer struct {
	keyspb.UnimplementedSizesServer
	member KeyService
}

// List returns the sizes under a prefix.
func (s *sizesServer) List(
	ctx context.Context, req *keyspb.SizesRequest,
) (*keyspb.SizesResponse, error) {
	return respond(s.member.Sizes(ctx, req))
}

// quotasServer implements the kvorum.v1.Quotas service.
type quotasServer struct {
	keyspb.UnimplementedQuotasServer
	member KeyService
}

// Set creates or changes a quota.
func (s *quotasServer) Set(
	ctx context.Context, req *keyspb.QuotaSetRequest,
) (*keyspb.QuotaSetResponse, error) {
	return respond(s.member.QuotaSet(ctx, req))
}

// Delete removes a quota.
func (s *quotasServer) Delete(
	ctx context.Context, req *keyspb.QuotaDeleteRequest,
) (*keyspb.QuotaDeleteResponse, error) {
	return respond(s.member.QuotaDelete(ctx, req))
}

// List lists the quotas.
func (s *quotasServer) List(
	ctx context.Context, req *keyspb.QuotaListRequest,
) (*keyspb.QuotaListResponse, error) {
	return respond(s.member.QuotaList(ctx, req))
}

// dryRunServer implements the kvorum.v1.DryRun service.
type dryRunServer struct {
	keyspb.UnimplementedDryRunServer
	member KeyService
}

// Txn checks a transaction.
func (s *dryRunServer) Txn(
	ctx context.Context, req *keyspb.DryRunRequest,
) (*keyspb.DryRunResponse, error) {
	return respond(s.member.DryRun(ctx, req))
}

// quotaExceeded returns the status for store.ErrQuotaExceeded. It has the code and the message of
// etcd's "database space exceeded", which clients match, and names the quota in its details.
func quotaExceeded(err error) error {
	subject, description := "prefix", store.ErrQuotaExceeded.Error()
	if errors.Is(err, admission.ErrHistoryShare) {
		subject, description = "history", admission.ErrHistoryShare.Error()
	}
	if e, ok := errors.AsType[*store.QuotaError](err); ok {
		description = e.Error()
	}
	s, err := status.Convert(rpctypes.ErrGRPCNoSpace).WithDetails(&errdetails.QuotaFailure{
		Violations: []*errdetails.QuotaFailure_Violation{
			{Subject: subject, Description: description},
		},
	})
	if err != nil {
		return rpctypes.ErrGRPCNoSpace
	}
	return s.Err()
}
