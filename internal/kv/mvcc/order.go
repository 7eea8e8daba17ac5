package mvcc

import (
	"bytes"
	"cmp"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// narrow drops the matches that finish would drop, if the index suffices to find them. Their values
// are then not read. One match beyond the limit remains, so that finish sets More.
func (p *plan) narrow(req *pb.RangeRequest) {
	if !wantsLastKeys(req) && !p.isLatest() { // the order of keys needs no metadata
		return
	}
	p.matches = slices.DeleteFunc(p.matches, func(m match) bool {
		return isFiltered(req, m.create, m.main)
	})
	if req.Limit <= 0 || int64(len(p.matches))-1 <= req.Limit {
		return
	}
	switch keep := int(req.Limit) + 1; {
	case req.SortTarget == pb.RangeRequest_VALUE:
	case req.SortTarget != pb.RangeRequest_KEY:
		p.matches = lowest(p.matches, keep, func(a, b match) int {
			return cmp.Compare(sortRank(req, a.create, a.main, a.version),
				sortRank(req, b.create, b.main, b.version))
		})
	case req.SortOrder == pb.RangeRequest_DESCEND:
		p.matches = p.matches[len(p.matches)-keep:]
	default:
		p.matches = p.matches[:keep]
	}
}

// lowest returns the first n elements of list after a stable sort. It overwrites list.
func lowest[T any](list []T, n int, compare func(a, b T) int) []T {
	kept, bounded := list[:0], false
	for _, x := range list {
		if bounded && compare(x, kept[n-1]) >= 0 {
			continue
		}
		if kept = append(kept, x); len(kept) == 2*n {
			slices.SortStableFunc(kept, compare)
			kept, bounded = kept[:n], true
		}
	}
	slices.SortStableFunc(kept, compare)
	return kept[:min(n, len(kept))]
}

// finish applies the filters, the sort order and the limit, in the same order as etcd. If req has a
// sort target other than the key but no sort order, the order is ascending.
func (p *plan) finish(req *pb.RangeRequest, kvs []*mvccpb.KeyValue) *Result {
	kvs = slices.DeleteFunc(kvs, func(kv *mvccpb.KeyValue) bool {
		return isFiltered(req, kv.CreateRevision, kv.ModRevision)
	})
	r := &Result{Revision: p.revision, Count: p.count}
	keep, descend := len(kvs), req.SortOrder == pb.RangeRequest_DESCEND
	if req.Limit > 0 && int64(keep) > req.Limit {
		keep, r.More = int(req.Limit), true
	}
	switch {
	case req.SortTarget == pb.RangeRequest_VALUE:
		kvs = lowest(kvs, keep, func(a, b *mvccpb.KeyValue) int {
			if descend {
				a, b = b, a
			}
			return bytes.Compare(a.Value, b.Value)
		})
	case req.SortTarget != pb.RangeRequest_KEY:
		kvs = lowest(kvs, keep, func(a, b *mvccpb.KeyValue) int {
			return cmp.Compare(sortRank(req, a.CreateRevision, a.ModRevision, a.Version),
				sortRank(req, b.CreateRevision, b.ModRevision, b.Version))
		})
	case descend:
		slices.Reverse(kvs)
	}
	if r.KVs = kvs[:keep]; req.KeysOnly {
		for _, kv := range r.KVs {
			kv.Value = nil
		}
	}
	return r
}

// hasFilter reports whether req selects pairs by their revisions.
func hasFilter(req *pb.RangeRequest) bool {
	return req.MinModRevision != 0 || req.MaxModRevision != 0 ||
		req.MinCreateRevision != 0 || req.MaxCreateRevision != 0
}

// isFiltered reports whether req excludes a pair with these revisions.
func isFiltered(req *pb.RangeRequest, create, mod int64) bool {
	return req.MinModRevision != 0 && mod < req.MinModRevision ||
		req.MaxModRevision != 0 && mod > req.MaxModRevision ||
		req.MinCreateRevision != 0 && create < req.MinCreateRevision ||
		req.MaxCreateRevision != 0 && create > req.MaxCreateRevision
}

// sortRank returns a number that ascends in the order of req, if that sorts by metadata.
func sortRank(req *pb.RangeRequest, create, mod, version int64) (rank int64) {
	switch req.SortTarget {
	case pb.RangeRequest_CREATE:
		rank = create
	case pb.RangeRequest_MOD:
		rank = mod
	case pb.RangeRequest_VERSION:
		rank = version
	}
	if req.SortOrder == pb.RangeRequest_DESCEND {
		return -rank
	}
	return rank
}
