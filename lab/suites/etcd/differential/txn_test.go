package differential

import (
	"fmt"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func opPut(r *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: r}}
}

func opGet(r *pb.RangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}}
}

func opDel(r *pb.DeleteRangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: r}}
}

func opTxn(r *pb.TxnRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: r}}
}

func ops(o ...*pb.RequestOp) []*pb.RequestOp { return o }

// decide returns a transaction that records the outcome of its compares.
func decide(compares ...*pb.Compare) *pb.TxnRequest {
	return &pb.TxnRequest{
		Compare: compares,
		Success: ops(opPut(put("decided", "yes"))),
		Failure: ops(opPut(put("decided", "no")), opGet(get("decided", ""))),
	}
}

var compareResults = []pb.Compare_CompareResult{
	pb.Compare_EQUAL, pb.Compare_GREATER, pb.Compare_LESS, pb.Compare_NOT_EQUAL, 9,
}

func TestTxnCompares(t *testing.T) {
	compare(t, func(s *script) {
		populate(s)
		for _, result := range compareResults {
			for _, key := range []string{"k1", "k5", "absent", ""} {
				for _, end := range []string{"", "\x00", "k4", "a"} {
					c := func(target pb.Compare_CompareTarget) *pb.Compare {
						return &pb.Compare{
							Key: []byte(key), RangeEnd: []byte(end), Result: result, Target: target,
						}
					}
					version := c(pb.Compare_VERSION)
					version.TargetUnion = &pb.Compare_Version{Version: 1}
					create := c(pb.Compare_CREATE)
					create.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: s.base + 2}
					mod := c(pb.Compare_MOD)
					mod.TargetUnion = &pb.Compare_ModRevision{ModRevision: s.base + 6}
					value := c(pb.Compare_VALUE)
					value.TargetUnion = &pb.Compare_Value{Value: []byte("e")}
					lease := c(pb.Compare_LEASE)
					lease.TargetUnion = &pb.Compare_Lease{Lease: 0}
					s.call(decide(version))
					s.call(decide(create))
					s.call(decide(mod))
					s.call(decide(value))
					s.call(decide(lease))
					s.call(decide(c(pb.Compare_VALUE)))
					s.call(decide(c(pb.Compare_VERSION)))
				}
			}
		}
	})
}

// TestTxnMismatchedCompare sends compares whose operand does not match their target.
func TestTxnMismatchedCompare(t *testing.T) {
	compare(t, func(s *script) {
		populate(s)
		for target := range pb.Compare_CompareTarget(7) {
			c := &pb.Compare{
				Key: []byte("k1"), Target: target, TargetUnion: &pb.Compare_Version{Version: 2},
			}
			s.call(decide(c))
			s.call(decide(c, c))
		}
		s.call(decide())
		s.call(&pb.TxnRequest{})
		s.call(&pb.TxnRequest{Compare: []*pb.Compare{{}}})
	})
}

func TestTxnOperations(t *testing.T) {
	compare(t, func(s *script) {
		populate(s)
		s.call(&pb.TxnRequest{
			Success: ops(opPut(put("k1", "x")), opGet(get("k", "l")), opDel(del("k2", "k4")),
				opGet(get("k", "l")), opPut(put("k7", "y"))),
		})
		s.call(&pb.TxnRequest{Success: ops(opGet(get("k1", "")), opGet(get("absent", "")))})
		s.call(&pb.TxnRequest{Success: ops(opDel(del("absent", "")))})
		s.call(&pb.TxnRequest{
			Success: ops(opPut(&pb.PutRequest{Key: []byte("k1"), Value: []byte("p"), PrevKv: true}),
				opDel(&pb.DeleteRangeRequest{Key: []byte("k5"), PrevKv: true})),
		})
		s.call(&pb.TxnRequest{
			Success: ops(opDel(del("k1", "")), opDel(del("k1", "")), opDel(del("k", "l")),
				opGet(everything())),
		})
		s.call(everything())
		s.call(&pb.TxnRequest{Success: ops(opPut(put("a", "1")), opPut(put("b", "1")))})
		s.call(&pb.TxnRequest{
			Success: ops(opPut(&pb.PutRequest{Key: []byte("a"), IgnoreValue: true}),
				opPut(&pb.PutRequest{Key: []byte("b"), IgnoreLease: true, Value: []byte("2")})),
		})
		s.call(everything())
		r := everything()
		r.SortTarget, r.SortOrder, r.Limit = pb.RangeRequest_MOD, pb.RangeRequest_DESCEND, 1
		s.call(&pb.TxnRequest{Success: ops(opPut(put("c", "1")), opGet(r))})
		r.CountOnly = true
		s.call(&pb.TxnRequest{Success: ops(opGet(r))})
	})
}

// TestTxnRejected sends invalid transactions, which must change nothing.
func TestTxnRejected(t *testing.T) {
	compare(t, func(s *script) {
		populate(s)
		bad := []*pb.RequestOp{
			{},
			opPut(&pb.PutRequest{}),
			opPut(&pb.PutRequest{Key: []byte("absent"), IgnoreValue: true}),
			opPut(&pb.PutRequest{Key: []byte("absent"), IgnoreLease: true}),
			opPut(&pb.PutRequest{Key: []byte("k1"), Value: []byte("v"), IgnoreValue: true}),
			opPut(&pb.PutRequest{Key: []byte("k1"), Lease: 9, IgnoreLease: true}),
			opPut(&pb.PutRequest{Key: []byte("k1"), Lease: 9}),
			opGet(&pb.RangeRequest{}),
			opGet(&pb.RangeRequest{Key: []byte("k1"), Revision: s.base + 1000}),
			opGet(&pb.RangeRequest{Key: []byte("k1"), Revision: s.base - 1}),
			opGet(&pb.RangeRequest{Key: []byte("k1"), SortOrder: 9}),
			opGet(&pb.RangeRequest{Key: []byte("k1"), SortTarget: 9}),
			opDel(&pb.DeleteRangeRequest{}),
			opTxn(&pb.TxnRequest{Success: ops(opPut(&pb.PutRequest{}))}),
			opTxn(&pb.TxnRequest{Failure: ops(opGet(&pb.RangeRequest{}))}),
			opTxn(&pb.TxnRequest{Compare: []*pb.Compare{{}}}),
		}
		for _, op := range bad {
			s.call(&pb.TxnRequest{
				Success: ops(opPut(put("before", "x")), op, opPut(put("after", "x"))),
			})
			s.call(&pb.TxnRequest{Failure: ops(opPut(put("unused", "x")), op)})
			s.call(&pb.TxnRequest{Success: ops(op)})
		}
		s.call(everything())
	})
}

func TestTxnDuplicateKeys(t *testing.T) {
	compare(t, func(s *script) {
		populate(s)
		for _, list := range [][]*pb.RequestOp{
			ops(opPut(put("a", "1")), opPut(put("a", "2"))),
			ops(opPut(put("a", "1")), opDel(del("a", ""))),
			ops(opDel(del("a", "")), opPut(put("a", "1"))),
			ops(opDel(del("a", "c")), opPut(put("b", "1"))),
			ops(opDel(del("a", "c")), opPut(put("c", "1"))),
			ops(opDel(del("b", "a")), opPut(put("a", "1"))),
			ops(opDel(del("a", "a")), opPut(put("a", "1"))),
			ops(opPut(put("a", "1")), opTxn(&pb.TxnRequest{Success: ops(opPut(put("a", "2")))})),
			ops(opPut(put("a", "1")), opTxn(&pb.TxnRequest{Failure: ops(opPut(put("a", "2")))})),
			ops(opDel(del("a", "b")), opTxn(&pb.TxnRequest{Failure: ops(opPut(put("aa", "2")))})),
			ops(opPut(put("a", "1")), opTxn(&pb.TxnRequest{Failure: ops(opDel(del("a", "b")))})),
			ops(opTxn(&pb.TxnRequest{Success: ops(opPut(put("a", "1")))}),
				opTxn(&pb.TxnRequest{Success: ops(opPut(put("a", "2")))})),
			ops(opTxn(&pb.TxnRequest{
				Success: ops(opPut(put("a", "1"))), Failure: ops(opPut(put("a", "2"))),
			})),
			ops(opTxn(&pb.TxnRequest{Success: ops(opDel(del("a", "c")))}), opPut(put("b", "2"))),
			ops(opTxn(&pb.TxnRequest{Success: ops(opDel(del("a", "c")))}), opDel(del("b", "d"))),
			ops(opGet(get("a", "")), opPut(put("a", "3")), opGet(get("a", ""))),
		} {
			s.call(&pb.TxnRequest{Success: list})
			s.call(&pb.TxnRequest{Failure: list})
			s.call(get("a", "k"))
		}
		// A key that appears once in each branch is not a duplicate.
		s.call(&pb.TxnRequest{
			Success: ops(opPut(put("a", "s"))), Failure: ops(opPut(put("a", "f"))),
		})
	})
}

// TestTxnDuplicateInOpenRange covers the one case in which etcd misses a duplicate key: an
// open-ended range. Each case is a separate comparison, because the sides diverge afterwards.
func TestTxnDuplicateInOpenRange(t *testing.T) {
	for _, from := range []string{"a", "\x00"} {
		compare(t, func(s *script) {
			populate(s)
			s.expectDifference("txn-duplicate-in-open-range")
			s.call(&pb.TxnRequest{Success: ops(opDel(del(from, "\x00")), opPut(put("b", "1")))})
		})
	}
}

func TestTxnNested(t *testing.T) {
	exists := func(key string) []*pb.Compare {
		return []*pb.Compare{
			{
				Key: []byte(key), Result: pb.Compare_GREATER, Target: pb.Compare_CREATE,
				TargetUnion: &pb.Compare_CreateRevision{},
			},
		}
	}
	compare(t, func(s *script) {
		s.call(put("x", "0"))
		inner := &pb.TxnRequest{
			Compare: exists("y"), Success: ops(opPut(put("z", "y was there"))),
			Failure: ops(opPut(put("z", "y was not there")), opGet(get("x", ""))),
		}
		s.call(&pb.TxnRequest{
			Compare: exists("x"),
			Success: ops(opPut(put("x", "1")), opTxn(inner), opGet(everything())),
		})
		s.call(put("y", "0"))
		s.call(&pb.TxnRequest{
			Compare: exists("x"),
			Success: ops(opPut(put("x", "1")), opTxn(inner), opGet(everything())),
		})
		// A nested compare sees the state before the outer transaction's writes.
		s.call(&pb.TxnRequest{
			Success: ops(opPut(put("w", "1")),
				opTxn(&pb.TxnRequest{
					Compare: exists("w"), Success: ops(opPut(put("seen", "1"))),
					Failure: ops(opPut(put("unseen", "1"))),
				})),
		})
		s.call(everything())
		for _, depth := range []int{2, 3, 10} {
			s.call(nested(depth))
			s.call(get("deep", ""))
		}
	})
}

// nested returns a put nested in depth transactions.
func nested(depth int) *pb.TxnRequest {
	r := &pb.TxnRequest{Success: ops(opPut(put("deep", fmt.Sprint(depth))))}
	for range depth {
		r = &pb.TxnRequest{Success: ops(opTxn(r))}
	}
	return r
}

// TestTxnNestedTooDeep is a separate comparison, because the sides diverge afterwards.
func TestTxnNestedTooDeep(t *testing.T) {
	compare(t, func(s *script) {
		s.expectDifference("txn-nesting-limit")
		s.call(nested(30))
	})
}

func TestTxnLimits(t *testing.T) {
	many := func(n int) []*pb.RequestOp {
		var out []*pb.RequestOp
		for i := range n {
			out = append(out, opPut(put(fmt.Sprintf("k%03d", i), "v")))
		}
		return out
	}
	compare(t, func(s *script) {
		always := &pb.Compare{
			Key: []byte("none"), Target: pb.Compare_VERSION, TargetUnion: &pb.Compare_Version{},
		}
		compares := func(n int) (out []*pb.Compare) {
			for range n {
				out = append(out, always)
			}
			return out
		}
		for _, n := range []int{127, 128, 129} {
			s.call(&pb.TxnRequest{Success: many(n)})
			s.call(&pb.TxnRequest{Failure: many(n)})
			s.call(&pb.TxnRequest{Compare: compares(n), Success: many(1)})
			s.call(&pb.TxnRequest{Success: ops(opTxn(&pb.TxnRequest{Success: many(n)}))})
			s.call(&pb.TxnRequest{Success: many(n), Failure: many(n), Compare: compares(n)})
			s.call(&pb.TxnRequest{
				Success: append(many(n-1),
					opTxn(&pb.TxnRequest{Success: ops(opPut(put("other", "v")))})),
			})
			r := everything()
			r.CountOnly = true
			s.call(r)
		}
	})
}
