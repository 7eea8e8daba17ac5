package console

import (
	"context"

	"github.com/kvorum/kvorum/client/keyspb"
)

const quotasPath = dataPath + "quotas"

type quotaPrefix struct {
	Prefix []byte `json:"prefix"`
}

// errNoPrefix keeps a missing field from selecting the quota of all keys.
var errNoPrefix = badRequest(`prefix is required: specify a key prefix, or "" for all keys`)

// quotaLimits are the limits of a prefix. A limit of 0 means no limit.
type quotaLimits struct {
	quotaPrefix
	MaxKeys  int64 `json:"max_keys"`
	MaxBytes int64 `json:"max_bytes"`
}

// quota is an element of the response of quotasPath.
type quota struct {
	quotaLimits
	Keys      int64 `json:"keys"`
	Bytes     int64 `json:"bytes"`
	Rejecting bool  `json:"rejecting,omitempty"`
}

// quotas lists the quotas of the prefixes that the caller may read.
func (h *handler) quotas(q *query) (any, error) {
	resp, err := h.member.Keys.QuotaList(q.r.Context(),
		&keyspb.QuotaListRequest{Serializable: q.stale()})
	return map[string][]quota{"quotas": list(resp.GetQuotas(), func(q *keyspb.Quota) quota {
		prefix := quotaPrefix{append([]byte{}, q.Prefix...)} // "" rather than null for all keys
		return quota{quotaLimits{prefix, q.MaxKeys, q.MaxBytes}, q.Keys, q.Bytes, q.Rejecting}
	})}, err
}

func (h *handler) setQuota(ctx context.Context, req *quotaLimits) (done, error) {
	if req.Prefix == nil {
		return done{}, errNoPrefix
	}
	return doneAfter(h.member.Keys.QuotaSet(ctx,
		&keyspb.QuotaSetRequest{Prefix: req.Prefix, MaxKeys: req.MaxKeys, MaxBytes: req.MaxBytes}))
}

func (h *handler) deleteQuota(ctx context.Context, req *quotaPrefix) (done, error) {
	if req.Prefix == nil {
		return done{}, errNoPrefix
	}
	return doneAfter(h.member.Keys.QuotaDelete(ctx, &keyspb.QuotaDeleteRequest{Prefix: req.Prefix}))
}
