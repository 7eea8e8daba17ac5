package server

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/util/budget"
)

// needsMemoryCheck reports whether a write must pass admitToMemory, which may block.
func (s *Server) needsMemoryCheck(req proto.Message) bool {
	return s.memory.Limits.TotalBytes != 0 && (s.isThrottled(req) || len(rangeDeletes(req)) > 0)
}

// admitToMemory delays or rejects a write that the memory budget cannot take.
func (s *Server) admitToMemory(ctx context.Context, req proto.Message) error {
	if s.isThrottled(req) {
		if err := s.memory.AdmitWrite(ctx); err != nil {
			return err
		}
	}
	var keys int64
	for _, del := range rangeDeletes(req) {
		resp, err := s.store.Range(ctx,
			&pb.RangeRequest{Key: del.Key, RangeEnd: del.RangeEnd, CountOnly: true})
		if err != nil {
			return err
		}
		keys += resp.Count
	}
	return s.memory.AdmitDelete(keys)
}

// kubernetesCompactionKey is the key that the Kubernetes API server writes before each compaction.
const kubernetesCompactionKey = "compact_rev_key"

// isThrottled reports whether memory pressure applies to a write. It never applies to writes that
// free memory, such as deletes and compactions.
func (s *Server) isThrottled(req proto.Message) bool {
	if s.memory.Pressure() < budget.Throttling || command.Cost(req) == 0 {
		return false
	}
	txn, ok := req.(*pb.TxnRequest)
	if !ok || len(txn.Success) != 1 || command.Cost(req) > budget.SmallBytes {
		return true
	}
	return string(txn.Success[0].GetRequestPut().GetKey()) != kubernetesCompactionKey
}

// rangeDeletes returns the deletes of key ranges in a request, from both branches of a transaction.
func rangeDeletes(req proto.Message) (all []*pb.DeleteRangeRequest) {
	switch req := req.(type) {
	case *pb.DeleteRangeRequest:
		if len(req.RangeEnd) > 0 {
			all = append(all, req)
		}
	case *pb.TxnRequest:
		for _, ops := range [...][]*pb.RequestOp{req.Success, req.Failure} {
			for _, op := range ops {
				if del := op.GetRequestDeleteRange(); del != nil {
					all = append(all, rangeDeletes(del)...)
				} else if txn := op.GetRequestTxn(); txn != nil {
					all = append(all, rangeDeletes(txn)...)
				}
			}
		}
	}
	return all
}
