package console

import (
	"cmp"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/kv/attribution"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
)

const (
	childrenPath = dataPath + "children"
	historyPath  = dataPath + "history"

	// Limits per response: maxChildren and defaultChildren for the children of a prefix, maxChanges
	// for the history of a key, and maxDifferences for changed keys.
	maxChildren     = 5000
	defaultChildren = 500
	maxChanges      = 200
)

// level is the response of childrenPath. Names are base64-encoded, as in the JSON gateway.
type level struct {
	Revision  int64   `json:"revision"`
	Compacted int64   `json:"compacted"`
	Children  []child `json:"children"`
	More      bool    `json:"more"`
	// Next and Previous are the cursors of the following and preceding pages, if any.
	Next     []byte `json:"next,omitempty"`
	Previous []byte `json:"previous,omitempty"`
}

type child struct {
	Name []byte `json:"name"`
	// Keys is the number of keys under a prefix. AtLeast is set if it is only a lower bound.
	Keys    int64 `json:"keys,omitempty"`
	AtLeast bool  `json:"at_least,omitempty"`
	// Size and ModRevision are set only for a key.
	Size        int64 `json:"size_bytes,omitempty"`
	ModRevision int64 `json:"mod_revision,omitempty"`
}

func (h *handler) children(q *query) (any, error) {
	below := mvcc.ListRequest{
		Prefix: q.text("prefix"), Delimiter: q.text("delimiter"), After: q.text("after"),
		From: q.text("from"), Back: int(q.number("back", 0, maxChildren)),
		Revision: q.number("rev", 0, 0), Limit: q.limit(defaultChildren, maxChildren),
	}
	below.Delimiter = cmp.Or(below.Delimiter, "/")
	if q.err != nil {
		return nil, nil
	}
	found, err := h.member.Keys.Children(q.r.Context(), below, q.stale())
	if err != nil {
		return nil, err
	}
	return level{
		Revision: found.Revision, Compacted: found.Compacted, More: found.More,
		Next: []byte(found.Next), Previous: []byte(found.Previous),
		Children: list(found.Children, func(c mvcc.Child) child {
			return child{[]byte(c.Name), c.Keys, c.AtLeast, c.SizeBytes, c.ModRevision}
		}),
	}, nil
}

// history is the response of historyPath.
type history struct {
	Changes []change `json:"changes"`
	More    bool     `json:"more"`
	// Gap is why a search of the archive lacks some changes, if it does.
	Gap string `json:"gap,omitempty"`
}

type change struct {
	Revision int64 `json:"revision"`
	Deleted  bool  `json:"deleted,omitempty"`
	// ReadAt is the revision at which to read the value if Revision has been compacted.
	ReadAt int64 `json:"read_at,omitempty"`
	// Attribution is nil if the source of the change is unknown.
	Attribution *keyspb.Attribution `json:"attribution,omitempty"`
}

func changeOf(c mvcc.KeyChange) change {
	out := change{
		Revision: c.Revision, Deleted: c.Deleted, Attribution: attribution.Decode(c.Attribution),
	}
	if c.ReadAt > c.Revision {
		out.ReadAt = c.ReadAt
	}
	return out
}

func (h *handler) history(q *query) (any, error) {
	before, limit := q.number("before", 0, 0), q.limit(maxChanges, maxChanges)
	since := h.since(q)
	if q.err != nil {
		return nil, nil
	}
	if since != nil {
		return h.archivedHistory(q, since, before, limit)
	}
	changes, more, err := h.member.Keys.ChangesOf(q.r.Context(), q.text("key"), before, limit,
		q.stale())
	return history{Changes: list(changes, changeOf), More: more}, err
}
