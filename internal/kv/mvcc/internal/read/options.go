package read

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
)

// options describes how a range request selects and orders the keys in its range. It is the only
// input of the planner. Within this package, only optionsOf reads the fields of a RangeRequest
// other than its range. A test fails for a field that optionsOf or the planner does not handle.
type options struct {
	// revision is the revision to read. If it is not positive, the latest one is read.
	revision int64
	// limit is the maximum number of pairs to return. If it is not positive, there is no limit.
	limit  int64
	filter filter
	// target and order give the order of the result. Without an order, it is ascending.
	target pb.RangeRequest_SortTarget
	order  pb.RangeRequest_SortOrder
	// single is set if the range is one key.
	single bool
	// keysOnly omits the values from the result, and countOnly omits the pairs.
	keysOnly, countOnly bool
}

func optionsOf(req *pb.RangeRequest) options {
	return options{
		revision: req.Revision,
		limit:    req.Limit,
		filter: filter{
			minMod:    req.MinModRevision,
			maxMod:    req.MaxModRevision,
			minCreate: req.MinCreateRevision,
			maxCreate: req.MaxCreateRevision,
		},
		target:    req.SortTarget,
		order:     req.SortOrder,
		single:    len(req.RangeEnd) == 0,
		keysOnly:  req.KeysOnly,
		countOnly: req.CountOnly,
	}
}

// needsValues reports whether the read must load values, either to return or to sort them.
func (o *options) needsValues() bool {
	return !o.keysOnly || o.target == pb.RangeRequest_VALUE
}

func (o *options) descends() bool { return o.order == pb.RangeRequest_DESCEND }

// rank returns a number that ascends in the order of the result, if that is sorted by metadata.
func (o *options) rank(m metadata) (rank int64) {
	switch o.target {
	case pb.RangeRequest_CREATE:
		rank = m.create
	case pb.RangeRequest_MOD:
		rank = m.mod
	case pb.RangeRequest_VERSION:
		rank = m.version
	}
	if o.descends() {
		return -rank
	}
	return rank
}

// metadata holds the fields of a pair that filters and sort orders use. The index has them for the
// latest revision of a key, so such a read can drop pairs before it loads their values.
type metadata struct{ create, mod, version int64 }

func metadataOfEntry(e *index.Entry) metadata { return metadata{e.Create, e.Main, e.Version} }

func metadataOfPair(kv *mvccpb.KeyValue) metadata {
	return metadata{kv.CreateRevision, kv.ModRevision, kv.Version}
}

// filter selects pairs by their metadata. The bounds are inclusive, and 0 means that there is none.
// As in etcd, a filter does not affect the count of a range.
type filter struct {
	minMod, maxMod       int64
	minCreate, maxCreate int64
}

// isSet reports whether the filter can exclude a pair. It compares the whole struct, so that the
// planner takes a new field into account without being changed.
func (f *filter) isSet() bool { return *f != filter{} }

// excludes reports whether the result omits a pair.
func (f *filter) excludes(m metadata) bool {
	return (f.minMod != 0 && m.mod < f.minMod) ||
		(f.maxMod != 0 && m.mod > f.maxMod) ||
		(f.minCreate != 0 && m.create < f.minCreate) ||
		(f.maxCreate != 0 && m.create > f.maxCreate)
}
