package command

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// TestIsQuick checks that no command that may access many keys counts as quick.
func TestIsQuick(t *testing.T) {
	compare := func(end string) *pb.Compare {
		return &pb.Compare{
			Key: []byte("k"), RangeEnd: []byte(end), TargetUnion: &pb.Compare_Version{},
		}
	}
	getRange := func(end string) *pb.RequestOp {
		return &pb.RequestOp{
			Request: &pb.RequestOp_RequestRange{
				RequestRange: &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte(end)},
			},
		}
	}
	txn := func(c *pb.Compare, ops ...*pb.RequestOp) *pb.InternalRaftRequest {
		return &pb.InternalRaftRequest{
			Txn: &pb.TxnRequest{
				Compare: []*pb.Compare{c}, Success: ops[:len(ops)/2], Failure: ops[len(ops)/2:],
			},
		}
	}
	for name, c := range map[string]struct {
		req   *pb.InternalRaftRequest
		quick bool
	}{
		"put": {&pb.InternalRaftRequest{Put: put("k", "v")}, true},
		"delete": {
			&pb.InternalRaftRequest{DeleteRange: &pb.DeleteRangeRequest{Key: []byte("k")}}, true,
		},
		"delete range": {
			&pb.InternalRaftRequest{
				DeleteRange: &pb.DeleteRangeRequest{Key: []byte("k"), RangeEnd: []byte("l")},
			}, false,
		},
		"compaction": {
			&pb.InternalRaftRequest{Compaction: &pb.CompactionRequest{Revision: 2}}, false,
		},
		"transaction": {txn(compare(""), opPut(put("k", "v")), opDelete("k", "")), true},
		"get in it":   {txn(compare(""), opPut(put("k", "v")), getRange("")), true},
		"compare of a range": {txn(compare("l"), opPut(put("k", "v")), opDelete("k",
			"")), false},
		"range in it": {txn(compare(""), opPut(put("k", "v")), getRange("l")), false},
		"delete of range in it": {txn(compare(""), opDelete("k", "l"), opPut(put("k",
			"v"))), false},
		"nested": {txn(compare(""), opTxn(&pb.TxnRequest{}), opPut(put("k", "v"))), false},
	} {
		if got := OperationOf(c.req).IsQuick(); got != c.quick {
			t.Errorf("%s: quick is %v", name, got)
		}
	}
}
