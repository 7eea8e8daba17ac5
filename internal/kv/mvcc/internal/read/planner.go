package read

import (
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// plan is a way to read a range. The naive way is loadAll, which is right for every request. Each
// other plan skips some of its work, and is right only for the options that options.plan lists.
//
//	plan            takes from the index            can be served by a Scan
//	getLatest       one key, without a selection    no
//	countKeys       only the count                  no
//	listInOrder     the first keys, or all          yes
//	listLastKeys    the last keys                   yes
//	sortFirstKeys   the first keys                  no
//	loadAll         all keys                        no
type plan uint8

const (
	// loadAll takes every key of the range, and then filters, sorts and applies the limit.
	loadAll plan = iota
	// getLatest returns the current pair of one key.
	getLatest
	// countKeys returns no pairs.
	countKeys
	// listInOrder returns all keys in either order of the index, or the first ones up to a limit.
	listInOrder
	// listLastKeys returns the last keys up to a limit, in descending order.
	listLastKeys
	// sortFirstKeys takes the first keys up to a limit, and sorts those by another target.
	sortFirstKeys
)

// plan chooses how a range is read. Range, Scan, Stream and the estimates of memory all follow it.
func (o *options) plan() plan {
	switch {
	case o.countOnly:
		return countKeys // neither a filter nor the limit affects the count
	case o.filter.isSet():
		// Any key may be the first that passes, and the size of the result is not known in advance.
		return loadAll
	case o.single && o.revision <= 0 && !o.keysOnly:
		return getLatest // neither an order nor a limit affects one pair
	case o.single:
		return loadAll
	case o.target == pb.RangeRequest_KEY && o.descends() && o.limit > 0:
		return listLastKeys
	case o.target == pb.RangeRequest_KEY:
		return listInOrder
	case o.order == pb.RangeRequest_NONE && o.limit > 0:
		// With a target but no order, etcd applies the limit before it sorts.
		return sortFirstKeys
	}
	return loadAll
}

// scannable reports whether the pairs can be sent while they are read. A Scan neither filters nor
// sorts, and it derives the size of its result from the count.
func (p plan) scannable() bool { return p == listInOrder || p == listLastKeys }

// CanScan reports whether the order and the selection of a range follow from the index alone, so
// that Scan can serve it.
func CanScan(req *pb.RangeRequest) bool {
	o := optionsOf(req)
	return o.plan().scannable()
}

// noLimit is more keys than any range has.
const noLimit = math.MaxInt

// maxMatches returns the number of keys that a read takes from the index, in ascending order. That
// is one more than the limit, so that the result can report whether keys were omitted.
func (o *options) maxMatches() int {
	p := o.plan()
	stopsAtLimit := p == sortFirstKeys || (p == listInOrder && o.limit > 0)
	switch {
	case p == countKeys:
		return 0
	case stopsAtLimit && o.limit < noLimit:
		return int(o.limit) + 1
	}
	return noLimit
}

// WantsEveryPair reports whether req sets no option other than KeysOnly. It is then for all current
// keys of its range, in ascending order.
func WantsEveryPair(req *pb.RangeRequest) bool {
	o := optionsOf(req)
	return o == options{single: o.single, keysOnly: o.keysOnly}
}
