package read

import (
	"bytes"
	"cmp"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
)

// narrow drops the matches that finish would drop, if the index suffices to find them. Their values
// are then not read. One match beyond the limit remains, so that finish sets More.
func (s *selection) narrow(o *options) {
	// The index lacks the metadata of superseded revisions. Only the order of keys needs none.
	if o.plan() != listLastKeys && !s.isLatest() {
		return
	}
	if o.filter.isSet() {
		s.matches = slices.DeleteFunc(s.matches, func(m index.Match) bool {
			return o.filter.excludes(metadataOfEntry(m.Entry))
		})
	}
	// The comparison does not use limit+1, which overflows for the highest limit.
	keepsAll := o.limit <= 0 || int64(len(s.matches))-1 <= o.limit
	if keepsAll {
		return
	}
	keep := int(o.limit) + 1
	switch {
	case o.target == pb.RangeRequest_VALUE:
		// Any match may have the lowest value.
	case o.target != pb.RangeRequest_KEY:
		s.matches = lowest(s.matches, keep, func(a, b index.Match) int {
			return cmp.Compare(o.rank(metadataOfEntry(a.Entry)), o.rank(metadataOfEntry(b.Entry)))
		})
	case o.descends():
		s.matches = s.matches[len(s.matches)-keep:]
	default:
		s.matches = s.matches[:keep]
	}
}

// finish applies the filter, the sort order and the limit, in the same order as etcd.
func (s *selection) finish(o *options, kvs []*mvccpb.KeyValue) *Result {
	if o.filter.isSet() {
		kvs = slices.DeleteFunc(kvs, func(kv *mvccpb.KeyValue) bool {
			return o.filter.excludes(metadataOfPair(kv))
		})
	}
	r := &Result{Revision: s.revision, Count: s.count}
	r.More = o.limit > 0 && int64(len(kvs)) > o.limit
	keep := len(kvs)
	if r.More {
		keep = int(o.limit)
	}
	switch {
	case o.target == pb.RangeRequest_VALUE:
		kvs = lowest(kvs, keep, func(a, b *mvccpb.KeyValue) int {
			if o.descends() {
				return bytes.Compare(b.Value, a.Value)
			}
			return bytes.Compare(a.Value, b.Value)
		})
	case o.target != pb.RangeRequest_KEY:
		kvs = lowest(kvs, keep, func(a, b *mvccpb.KeyValue) int {
			return cmp.Compare(o.rank(metadataOfPair(a)), o.rank(metadataOfPair(b)))
		})
	case o.descends():
		slices.Reverse(kvs)
	}
	r.KVs = kvs[:keep]
	if o.keysOnly {
		for _, kv := range r.KVs {
			kv.Value = nil // it may have been loaded for sorting
		}
	}
	return r
}

// lowest returns the first n elements of list after a stable sort. It overwrites list.
//
// Sorting all of a long list for a small n would be wasteful. lowest instead keeps up to 2n
// candidates, and sorts and halves them whenever there are that many.
func lowest[T any](list []T, n int, compare func(a, b T) int) []T {
	kept := list[:0]
	bounded := false // kept[:n] is sorted, so only an element before kept[n-1] can get in
	for _, x := range list {
		if bounded && compare(x, kept[n-1]) >= 0 {
			continue
		}
		kept = append(kept, x)
		if len(kept) == 2*n {
			slices.SortStableFunc(kept, compare)
			kept = kept[:n]
			bounded = true
		}
	}
	slices.SortStableFunc(kept, compare)
	return kept[:min(n, len(kept))]
}
