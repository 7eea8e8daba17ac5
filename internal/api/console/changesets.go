package console

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/kv/keyspace"
)

const (
	changeSetsPath = dataPath + "change-sets"
	// defaultSetChanges and maxSetChanges limit the changes that one request reads.
	defaultSetChanges = 2000
	maxSetChanges     = 100_000
	// A response has at most maxChangeSets sets, each of which names at most maxSetKeys keys.
	maxChangeSets = 200
	maxSetKeys    = 3
	// maxSetPause is the longest time between two revisions of a set.
	maxSetPause = time.Second
)

// changeSets is the response of changeSetsPath.
type changeSets struct {
	// Sets is ordered newest first.
	Sets []*changeSet `json:"sets"`
	// Partial is set if the limit was reached, so that the oldest set may lack its start.
	Partial bool `json:"partial,omitempty"`
	// More is set if there are older changes.
	More      bool  `json:"more"`
	Compacted int64 `json:"compacted"`
	// Gap is as in history.
	Gap string `json:"gap,omitempty"`
}

// changeSet is a series of changes from one connection, such as an import. No other change of the
// prefix lies within its revisions, so reverting those reverts exactly the set.
type changeSet struct {
	First   int64    `json:"first"`
	Last    int64    `json:"last"`
	Puts    int      `json:"puts"`
	Deletes int      `json:"deletes"`
	Keys    [][]byte `json:"keys"`
	// Attribution is that of the last change.
	Attribution *keyspb.Attribution `json:"attribution,omitempty"`
}

// changeSets lists the latest changes under a prefix. With a period, it also reads the archive.
func (h *handler) changeSets(q *query) (any, error) {
	req := &keyspb.ChangesRequest{
		Limit: int64(q.limit(defaultSetChanges, maxSetChanges)), Serializable: q.stale(),
		Since: h.since(q), Until: &keyspb.Moment{Revision: q.number("until", 0, 0)},
	}
	req.Key, req.RangeEnd = keyspace.PrefixRange(q.text("prefix"))
	if q.err != nil {
		return nil, nil
	}
	out := changeSets{Sets: []*changeSet{}}
	err := h.member.Keys.Changes(q.r.Context(), req, func(resp *keyspb.ChangesResponse) error {
		for _, c := range resp.Changes {
			out.add(c)
		}
		out.Partial, out.Compacted = resp.More && !out.More, resp.CompactRevision
		out.More = out.More || resp.More
		out.Gap = cmp.Or(resp.Gap.GetReason(), out.Gap)
		return nil
	})
	slices.Reverse(out.Sets)
	return out, err
}

func (all *changeSets) add(c *keyspb.Change) {
	if n := len(all.Sets); n == 0 || !all.Sets[n-1].isContinuedBy(c) {
		all.Sets = append(all.Sets, &changeSet{First: c.Revision, Keys: [][]byte{}})
	}
	if len(all.Sets) > maxChangeSets {
		all.Sets, all.More = all.Sets[1:], true
	}
	set := all.Sets[len(all.Sets)-1]
	set.Last, set.Attribution = c.Revision, c.Attribution
	if c.Deleted {
		set.Deletes++
	} else {
		set.Puts++
	}
	isNamed := slices.ContainsFunc(set.Keys, func(k []byte) bool { return bytes.Equal(k, c.Key) })
	if len(set.Keys) < maxSetKeys && !isNamed && len(c.Key) <= maxReportedKeyBytes {
		set.Keys = append(set.Keys, bytes.Clone(c.Key)) // it shares its memory with the value
	}
}

func (set *changeSet) isContinuedBy(c *keyspb.Change) bool {
	last, next := set.Attribution, c.Attribution
	if c.Revision == set.Last || last == nil || next == nil {
		return c.Revision == set.Last
	}
	from, _ := time.Parse(time.RFC3339, last.Time) // the member has formatted both
	to, _ := time.Parse(time.RFC3339, next.Time)
	return last.Address == next.Address && last.User == next.User && last.Cause == next.Cause &&
		to.Sub(from) <= maxSetPause
}
