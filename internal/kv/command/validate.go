package command

import (
	"cmp"
	"math"
	"slices"
	"sort"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/lease"
)

// Limits on the structure of a request. They affect the result of applying a command, so they must
// be the same on all members and are not configurable.
const (
	// maxTxnDepth limits the nesting of transactions. The outermost one has depth 1.
	maxTxnDepth = 16
	// maxTxnOpsTotal limits the total number of compares and operations in a transaction, including
	// nested transactions.
	maxTxnOpsTotal = 1 << 16
)

// Check performs the checks that do not depend on stored data, on a client's request or on an
// InternalRaftRequest. The server calls it before proposing, and Reader.Read repeats the checks.
func Check(req proto.Message) error { return OperationOf(req).validate(false) }

// checkReplayedTxn validates a transaction from etcd's log. It may have any depth and size, and may
// delete and put the same key: etcd does not detect an overlap with an open-ended range.
func checkReplayedTxn(r *pb.TxnRequest) error { return checkTxn(r, math.MinInt, new(math.MaxInt)) }

func checkWholeTxn(r *pb.TxnRequest) error {
	left := maxTxnOpsTotal
	if err := checkTxn(r, 1, &left); err != nil {
		return err
	}
	for _, list := range [][]*pb.RequestOp{r.Success, r.Failure} {
		if len(list) == 0 || len(list) == 1 && list[0].GetRequestTxn() == nil {
			continue // nothing to overlap with
		}
		if _, _, err := checkOverlap(list); err != nil {
			return err
		}
	}
	return nil
}

func checkRange(r *pb.RangeRequest) error {
	if len(r.Key) == 0 {
		return ErrEmptyKey
	}
	if _, ok := pb.RangeRequest_SortOrder_name[int32(r.SortOrder)]; !ok {
		return ErrInvalidSortOption
	}
	if _, ok := pb.RangeRequest_SortTarget_name[int32(r.SortTarget)]; !ok {
		return ErrInvalidSortOption
	}
	return nil
}

func checkPut(r *pb.PutRequest) error {
	switch {
	case len(r.Key) == 0:
		return ErrEmptyKey
	case r.IgnoreValue && len(r.Value) != 0:
		return ErrValueProvided
	case r.IgnoreLease && r.Lease != 0:
		return ErrLeaseProvided
	}
	return nil
}

func checkDelete(r *pb.DeleteRangeRequest) error {
	if len(r.Key) == 0 {
		return ErrEmptyKey
	}
	return nil
}

// checkGrant validates a lease grant. The proposer must already have chosen the ID and applied the
// minimum TTL.
func checkGrant(r *pb.LeaseGrantRequest) error {
	switch {
	case r.TTL > lease.MaxTTL:
		return lease.ErrTTLTooLarge
	case r.ID == 0, r.TTL <= 0:
		return ErrInvalidRequest
	}
	return nil
}

func checkTxn(r *pb.TxnRequest, depth int, left *int) error {
	if depth > maxTxnDepth {
		return ErrTooDeep
	}
	if *left -= len(r.Compare) + len(r.Success) + len(r.Failure); *left < 0 {
		return ErrTooManyOps
	}
	for _, c := range r.Compare {
		if c == nil {
			return ErrInvalidRequest
		}
		if len(c.Key) == 0 {
			return ErrEmptyKey
		}
	}
	for _, list := range [][]*pb.RequestOp{r.Success, r.Failure} {
		for _, op := range list {
			if err := checkOp(op, depth, left); err != nil {
				return err
			}
		}
	}
	return nil
}

func checkOp(op *pb.RequestOp, depth int, left *int) error {
	switch r := op.GetRequest().(type) {
	case *pb.RequestOp_RequestRange:
		if r.RequestRange != nil {
			return checkRange(r.RequestRange)
		}
	case *pb.RequestOp_RequestPut:
		if r.RequestPut != nil {
			return checkPut(r.RequestPut)
		}
	case *pb.RequestOp_RequestDeleteRange:
		if r.RequestDeleteRange != nil {
			return checkDelete(r.RequestDeleteRange)
		}
	case *pb.RequestOp_RequestTxn:
		if r.RequestTxn != nil {
			return checkTxn(r.RequestTxn, depth+1, left)
		}
	}
	return ErrInvalidRequest
}

// checkOverlap rejects operations that could write the same key twice. It follows etcd's rule:
// within a list of operations and its nested transactions, no key may be put twice, or both put and
// deleted. The two branches of a nested transaction are mutually exclusive, deletes may overlap,
// and a nested transaction may delete a key that an earlier one puts. It returns the keys that the
// list puts and deletes.
func checkOverlap(ops []*pb.RequestOp) (puts map[string]bool, dels spans, err error) {
	puts = make(map[string]bool, len(ops))
	var deleted []span
	for _, op := range ops {
		if d := op.GetRequestDeleteRange(); d != nil {
			deleted = append(deleted, spanOf(d.Key, d.RangeEnd))
		}
	}
	dels = spansOf(deleted)
	for _, op := range ops {
		txn := op.GetRequestTxn()
		if txn == nil {
			continue
		}
		thenPuts, thenDels, err := checkOverlap(txn.Success)
		if err != nil {
			return nil, nil, err
		}
		elsePuts, elseDels, err := checkOverlap(txn.Failure)
		if err != nil {
			return nil, nil, err
		}
		for key := range thenPuts {
			if puts[key] || dels.contain(key) {
				return nil, nil, ErrDuplicateKey
			}
		}
		for key := range elsePuts {
			if puts[key] || dels.contain(key) {
				return nil, nil, ErrDuplicateKey
			}
		}
		for key := range thenPuts {
			puts[key] = true
		}
		for key := range elsePuts {
			puts[key] = true
		}
		dels = dels.union(thenDels).union(elseDels)
	}
	for _, op := range ops {
		if p := op.GetRequestPut(); p != nil {
			key := string(p.Key)
			if puts[key] || dels.contain(key) {
				return nil, nil, ErrDuplicateKey
			}
			puts[key] = true
		}
	}
	return puts, dels, nil
}

// DeletedBy returns a function that reports whether a key is in the range of one of the deletes.
func DeletedBy(deletes []*pb.DeleteRangeRequest) func(key []byte) bool {
	var list []span
	for _, d := range deletes {
		list = append(list, spanOf(d.Key, d.RangeEnd))
	}
	ranges := spansOf(list)
	return func(key []byte) bool { return len(ranges) > 0 && ranges.contain(string(key)) }
}

// span is the key range [start, end), or all keys from start onward.
type span struct {
	start, end string
	unbounded  bool
}

func spanOf(key, end []byte) span {
	switch {
	case len(end) == 0:
		return span{start: string(key), end: string(key) + "\x00"}
	case len(end) == 1 && end[0] == 0:
		return span{start: string(key), unbounded: true}
	default:
		return span{start: string(key), end: string(end)}
	}
}

// spans is a sorted list of spans that neither overlap nor touch.
type spans []span

// spansOf sorts list in place and returns its merged spans.
func spansOf(list []span) (l spans) {
	slices.SortFunc(list, func(a, b span) int { return cmp.Compare(a.start, b.start) })
	for _, s := range list {
		l.push(s)
	}
	return l
}

// push appends a span that starts at or after the start of the last one, and merges the two if they
// overlap or touch. There is deliberately no insertion in the middle, because a transaction can
// have 60,000 spans.
func (l *spans) push(s span) {
	if !s.unbounded && s.end <= s.start {
		return
	}
	if n := len(*l); n > 0 {
		if last := &(*l)[n-1]; last.unbounded || last.end >= s.start {
			last.unbounded, last.end = last.unbounded || s.unbounded, max(last.end, s.end)
			return
		}
	}
	*l = append(*l, s)
}

// union returns the union of l and o. The result may alias l.
func (l spans) union(o spans) (both spans) {
	if len(l) == 0 || len(o) == 0 {
		return append(l, o...)
	}
	both = make(spans, 0, len(l)+len(o))
	for len(l) > 0 && len(o) > 0 {
		if o[0].start < l[0].start {
			l, o = o, l
		}
		both.push(l[0])
		l = l[1:]
	}
	for _, s := range l {
		both.push(s)
	}
	for _, s := range o {
		both.push(s)
	}
	return both
}

func (l spans) contain(key string) bool {
	i := sort.Search(len(l), func(i int) bool { return l[i].unbounded || l[i].end > key })
	return i < len(l) && l[i].start <= key
}

// IsReadOnly reports whether no branch of a transaction writes.
func IsReadOnly(req *pb.TxnRequest) bool {
	for _, list := range [][]*pb.RequestOp{req.Success, req.Failure} {
		for _, op := range list {
			if txn := op.GetRequestTxn(); txn != nil {
				if !IsReadOnly(txn) {
					return false
				}
				continue
			}
			if op.GetRequestRange() == nil {
				return false
			}
		}
	}
	return true
}
