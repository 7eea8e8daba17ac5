package console

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/ops/subtree"
)

// The views of the history read the archive only on request, and only for a period, because that
// can take minutes.

const (
	versionPath = dataPath + "version"
	// maxSinceSeconds limits the period, so that it fits into a time.Duration.
	maxSinceSeconds = 100 * 365 * 24 * 60 * 60
)

// since returns the start of the period in the parameter since_seconds, or nil without one.
func (h *handler) since(q *query) *keyspb.Moment {
	seconds := q.number("since_seconds", 0, maxSinceSeconds)
	if seconds == 0 {
		return nil
	}
	now, _ := h.member.Local.Now()
	return subtree.Moment{Time: now.Add(-time.Duration(seconds) * time.Second)}.Message()
}

// eachChange passes the changes of a request to visit. It returns why some are missing, or "".
func (h *handler) eachChange(
	ctx context.Context, req *keyspb.ChangesRequest, visit func(*keyspb.Change),
) (gap string, err error) {
	err = h.member.Keys.Changes(ctx, req, func(resp *keyspb.ChangesResponse) error {
		gap = cmp.Or(resp.Gap.GetReason(), gap)
		for _, c := range resp.Changes {
			visit(c)
		}
		return nil
	})
	return gap, err
}

// archivedHistory is like history, but also lists the compacted changes since a moment.
func (h *handler) archivedHistory(
	q *query, since *keyspb.Moment, before int64, limit int,
) (out history, err error) {
	req := &keyspb.ChangesRequest{
		Key: []byte(q.text("key")), Since: since, WithPrevious: true, Serializable: q.stale(),
	}
	if before > 0 {
		req.Until = &keyspb.Moment{Revision: max(before-1, 1)}
	}
	out.Changes = []change{}
	out.Gap, err = h.eachChange(q.r.Context(), req, func(c *keyspb.Change) {
		// The version that the first change has replaced may be older than the archive.
		if len(out.Changes) == 0 && c.Previous != nil {
			out.Changes = append(out.Changes,
				change{Revision: c.Previous.ModRevision, ReadAt: c.Revision - 1})
		}
		out.Changes = append(out.Changes,
			change{Revision: c.Revision, Deleted: c.Deleted, Attribution: c.Attribution})
		if len(out.Changes) > limit {
			out.Changes, out.More = out.Changes[1:], true
		}
	})
	slices.Reverse(out.Changes)
	return out, err
}

// archivedDeleted is like deleted, but also finds the compacted deletions since a moment.
func (h *handler) archivedDeleted(
	q *query, since *keyspb.Moment, ranges []keyRange, limit int,
) (deletedKeys, error) {
	out, text := deletedKeys{Keys: []deletedKey{}}, lower([]byte(q.text("text")))
	for _, r := range ranges {
		var newest []deletedKey // oldest first
		req := &keyspb.ChangesRequest{
			Key: r.Key, RangeEnd: r.End, Since: since, Serializable: q.stale(),
		}
		gap, err := h.eachChange(q.r.Context(), req, func(c *keyspb.Change) {
			if !c.Deleted || !contains(c.Key, text) {
				return
			}
			out.Count++
			newest = append(newest[max(0, len(newest)-limit+1):], deletedKey{
				bytes.Clone(c.Key), // it shares its memory with the response
				change{Revision: c.Revision, Deleted: true, Attribution: c.Attribution},
			})
		})
		if err != nil {
			return out, err
		}
		out.Keys, out.Gap = append(out.Keys, newest...), cmp.Or(gap, out.Gap)
		slices.SortStableFunc(out.Keys,
			func(a, b deletedKey) int { return cmp.Compare(b.Revision, a.Revision) })
		out.Keys = out.Keys[:min(len(out.Keys), limit)]
	}
	return out, nil
}

// version is the response of versionPath. The numbers are strings, as in the JSON gateway.
type version struct {
	// ModRevision is 0 if the key did not exist.
	ModRevision int64  `json:"mod_revision,string"`
	Lease       int64  `json:"lease,string"`
	Value       []byte `json:"value,omitempty"`
	// IsKubernetes is set for a Kubernetes object, which only an undo may write back.
	IsKubernetes bool `json:"kubernetes,omitempty"`
}

// version reads a key at a revision, also from the archive. The revision 0 is the current one.
func (h *handler) version(q *query) (any, error) {
	ctx, key, at := q.r.Context(), q.text("key"), subtree.Moment{Revision: q.number("rev", 0, 0)}
	if q.err != nil {
		return nil, nil
	}
	var out version
	source, req := h.subtrees(), &pb.RangeRequest{Key: []byte(key), Serializable: q.stale()}
	_, err := source.RangeAt(ctx, req, at, func(resp *pb.RangeResponse) error {
		for _, kv := range resp.Kvs {
			out.ModRevision, out.Lease, out.Value = kv.ModRevision, kv.Lease, bytes.Clone(kv.Value)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	out.IsKubernetes, err = source.IsKubernetesObject(ctx, key, out.Value)
	return out, err
}
