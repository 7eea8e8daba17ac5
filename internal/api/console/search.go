package console

import (
	"bytes"
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/keyspace"
)

const (
	searchPath = dataPath + "search"

	// One search request returns at most maxFound keys and runs for about maxSearchTime, then
	// returns a cursor. searchPage is the number of keys per read.
	maxFound      = 100
	maxSearchTime = 300 * time.Millisecond
	searchPage    = 20_000
)

// searchResult is the response of searchPath.
type searchResult struct {
	Keys []match `json:"keys"`
	// Looked is the number of keys scanned.
	Looked int `json:"looked"`
	// Next is the last key scanned, if more keys remain. The next request continues after it.
	Next []byte `json:"next,omitempty"`
}

type match struct {
	Name []byte `json:"name"`
	// InValue is set if the text occurs only in the value.
	InValue bool `json:"in_value,omitempty"`
}

// errSearchLimit stops a search that has reached its result or time limit.
var errSearchLimit = errors.New("search limit reached")

// search finds a text in the keys and values that the caller may read. Each request runs for a
// limited time. Matching is case-insensitive for ASCII letters.
func (h *handler) search(q *query) (any, error) {
	text := lower([]byte(q.text("text")))
	if len(text) == 0 {
		q.err = errors.New("text is required: specify the text to search for")
		return nil, nil
	}
	req := &pb.RangeRequest{
		Limit: searchPage, Serializable: q.stale(), KeysOnly: q.text("in") == "keys",
		Revision: q.number("rev", 0, 0),
	}
	if q.err != nil {
		return nil, nil
	}
	ctx := q.r.Context()
	ranges, err := h.readable(ctx, q.text("prefix"))
	if err != nil {
		return nil, err
	}
	var from []byte
	if after := q.text("after"); after != "" {
		from = append([]byte(after), 0)
	}
	out, until := searchResult{Keys: []match{}}, time.Now().Add(maxSearchTime)
	for _, r := range ranges {
		if req.Key, req.RangeEnd = r.Key, r.End; bytes.Compare(r.Key, from) < 0 {
			req.Key = from
		}
		if !isBelow(req.Key, r.End) {
			continue
		}
		if out.Next != nil && time.Now().After(until) {
			return out, nil
		}
		if err := out.scan(ctx, h.member.Keys, req, text, until); errors.Is(err, errSearchLimit) {
			return out, nil
		} else if err != nil {
			return nil, err
		}
	}
	out.Next = nil
	return out, nil
}

// scan searches one range. It returns errSearchLimit if it stops before the end.
func (f *searchResult) scan(
	ctx context.Context, keys KeyService, req *pb.RangeRequest, text []byte, until time.Time,
) error {
	for more := true; more; {
		err := keys.RangeStream(ctx, req, func(resp *pb.RangeStreamResponse) error {
			chunk := resp.RangeResponse
			for _, kv := range chunk.Kvs {
				f.Looked++
				f.Next = kv.Key
				if inKey := contains(kv.Key, text); inKey || contains(kv.Value, text) {
					f.Keys = append(f.Keys, match{kv.Key, !inKey})
				}
				if len(f.Keys) == maxFound {
					return errSearchLimit
				}
			}
			more = chunk.More || chunk.Header == nil
			if more && time.Now().After(until) {
				return errSearchLimit
			}
			return nil
		})
		if err != nil {
			return err
		}
		req.Key, req.Serializable = append(bytes.Clone(f.Next), 0), true
	}
	return nil
}

// readable returns the sorted key ranges under prefix that the caller may read.
func (h *handler) readable(ctx context.Context, prefix string) (out []keyRange, err error) {
	allowed, err := h.member.Auth.AllowedKeys(ctx)
	if err != nil {
		return nil, err
	}
	key, end := keyspace.PrefixRange(prefix)
	for _, r := range allowed.Read {
		if bytes.Compare(r.Key, key) < 0 {
			r.Key = key
		}
		if !isOpen(end) && isBelow(end, r.End) {
			r.End = end
		}
		if isBelow(r.Key, r.End) {
			out = append(out, keyRange(r))
		}
	}
	if len(out) == 0 {
		return nil, h.member.Auth.RequireReader(ctx, key, end)
	}
	return out, nil
}

// isOpen reports whether end is the range end that means "all keys from the start key on".
func isOpen(end []byte) bool { return len(end) == 1 && end[0] == 0 }

// isBelow reports whether key sorts before the range end.
func isBelow(key, end []byte) bool { return isOpen(end) || bytes.Compare(key, end) < 0 }

func contains(in, text []byte) bool { return bytes.Contains(lower(in), text) }

// lower converts ASCII letters to lowercase and leaves all other bytes unchanged. bytes.ToLower
// would replace every invalid UTF-8 byte with the same character.
func lower(text []byte) []byte {
	out := bytes.Clone(text)
	for i, b := range out {
		if 'A' <= b && b <= 'Z' {
			out[i] += 'a' - 'A'
		}
	}
	return out
}
