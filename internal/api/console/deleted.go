package console

import (
	"time"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
)

const (
	deletedPath = dataPath + "deleted"
	// maxDeleted and defaultDeleted limit the keys in a response.
	maxDeleted     = 200
	defaultDeleted = 50
)

// deletedKeys is the response of deletedPath.
type deletedKeys struct {
	// Keys holds the most recently deleted matches, newest first. Count is the number of matches.
	Keys  []deletedKey `json:"keys"`
	Count int          `json:"count"`
	// Next is the cursor at which to continue, if the scan was incomplete.
	Next []byte `json:"next,omitempty"`
	// Gap is as in history.
	Gap string `json:"gap,omitempty"`
}

type deletedKey struct {
	Name []byte `json:"name"`
	change
}

// deleted finds the most recently deleted keys among those that the caller may read.
func (h *handler) deleted(q *query) (any, error) {
	ctx, limit, from := q.r.Context(), q.limit(defaultDeleted, maxDeleted), q.text("from")
	since := h.since(q)
	if q.err != nil {
		return nil, nil
	}
	ranges, err := h.readable(ctx, q.text("prefix"))
	if err != nil {
		return nil, err
	}
	if since != nil {
		return h.archivedDeleted(q, since, ranges, limit)
	}
	var out deletedKeys
	var newest []mvcc.DeletedKey
	stale, until := q.stale(), time.Now().Add(maxSearchTime)
	for _, r := range ranges {
		req := mvcc.DeletedRequest{
			From: max(from, string(r.Key)), Text: q.text("text"), Limit: limit,
		}
		if !isBelow([]byte(req.From), r.End) {
			continue
		}
		if len(newest) > 0 && time.Now().After(until) {
			out.Next = []byte(req.From)
			break
		}
		if !isOpen(r.End) {
			req.End = string(r.End)
		}
		found, err := h.member.Keys.Deleted(ctx, req, stale)
		if err != nil {
			return nil, err
		}
		stale = true // the first read has waited for a quorum
		newest = mvcc.NewestDeleted(append(newest, found.Keys...), limit)
		out.Count += found.Count
		if out.Next = []byte(found.Next); found.Next != "" {
			break
		}
	}
	out.Keys = make([]deletedKey, 0, len(newest))
	for _, k := range newest {
		changes, _, err := h.member.Keys.ChangesOf(ctx, k.Key, k.Revision+1, 1, true)
		if err != nil {
			return nil, err
		}
		if len(changes) > 0 { // otherwise the deletion has just been compacted
			out.Keys = append(out.Keys, deletedKey{[]byte(k.Key), changeOf(changes[0])})
		}
	}
	return out, nil
}
