package console

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/api/rest"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/request"
	"github.com/kvorum/kvorum/replica"
)

const putTTLPath = dataPath + "put-with-ttl"

type putTTLRequest struct {
	Key   []byte `json:"key"`
	Value []byte `json:"value"`
	TTL   int64  `json:"ttl_seconds"`
	// ModRevision is the mod revision that the key must have, or 0 if the key must not exist.
	ModRevision int64 `json:"mod_revision"`
}

type putTTLResponse struct {
	Revision int64 `json:"revision"`
	Lease    int64 `json:"lease,string"`
	// TTL is the granted TTL, which is longer than the requested one if that was below the minimum.
	TTL int64 `json:"ttl_seconds"`
}

var errKeyChanged = &rejection{http.StatusPreconditionFailed, "precondition_failed",
	"the key already exists or has changed: read the key, and pass its mod_revision"}

func (h *handler) servePutTTL(w http.ResponseWriter, r *http.Request) {
	if err := h.member.Auth.RequireUser(r.Context()); err != nil {
		rest.Fail(w, err)
		return
	}
	h.serveAction(actionOf(h.putWithTTL), func() int64 {
		encoded := base64.StdEncoding.EncodedLen(h.member.Local.MaxRequestBytes())
		return int64(encoded) + maxActionBytes
	}).ServeHTTP(w, r)
}

// putWithTTL grants a lease and writes a key that is attached to it.
func (h *handler) putWithTTL(ctx context.Context, req *putTTLRequest) (*putTTLResponse, error) {
	if req.TTL <= 0 || req.TTL > lease.MaxTTL {
		return nil, badRequest(fmt.Sprintf("invalid TTL: expected 1 to %d seconds",
			int64(lease.MaxTTL)))
	}
	granted, err := h.member.Leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: req.TTL})
	if err != nil {
		return nil, err
	}
	resp, err := h.member.Keys.Txn(ctx, &pb.TxnRequest{
		Compare: []*pb.Compare{{
			Key: req.Key, Target: pb.Compare_MOD, Result: pb.Compare_EQUAL,
			TargetUnion: &pb.Compare_ModRevision{ModRevision: req.ModRevision},
		}},
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{
			RequestPut: &pb.PutRequest{Key: req.Key, Value: req.Value, Lease: granted.ID},
		}}},
	})
	if err == nil && !resp.Succeeded {
		err = errKeyChanged
	}
	if err != nil {
		// Revoke the lease unless the write may have been applied, because the revocation would
		// then delete the key. A lease that is left behind expires after its TTL.
		if ctx.Err() == nil && !isOutcomeUnknown(err) {
			_, _ = h.member.Leases.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: granted.ID})
		}
		return nil, err
	}
	return &putTTLResponse{resp.Header.Revision, granted.ID, granted.TTL}, nil
}

func isOutcomeUnknown(err error) bool {
	return errors.Is(err, replica.ErrUnknown) || errors.Is(err, replica.ErrTimedOut) ||
		errors.Is(err, local.ErrTimeout) || errors.Is(err, request.ErrResponseOmitted)
}
