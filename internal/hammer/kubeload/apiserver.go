package kubeload

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvorum/kvorum/client"
)

// apiServer sends the storage requests of one kube-apiserver.
type apiServer struct {
	conns [resources]*client.Client

	mu sync.Mutex // guards the lease fields
	// granted lists the event leases. The last one was granted at grantedAt, and attached events
	// use it.
	granted   []int64
	grantedAt time.Time
	attached  int

	// compactVersion is the last seen version of the compaction key, and compactRevision the
	// revision at that time. They are owned by the compactor's goroutine.
	compactVersion, compactRevision int64
}

// The defaults of kube-apiserver's --event-ttl and --lease-reuse-duration-seconds, and its limit
// on the objects per lease.
const (
	eventTTL       = time.Hour
	leaseReuse     = time.Minute
	eventsPerLease = 1000
)

// eventLease returns the lease for a new event, and grants one if the last cannot be reused.
func (s *apiServer) eventLease(ctx context.Context) (int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.granted) == 0 || s.attached == eventsPerLease || time.Since(s.grantedAt) > leaseReuse {
		resp, err := s.conns[events].LeaseGrant(ctx, &pb.LeaseGrantRequest{
			TTL: int64((eventTTL + leaseReuse) / time.Second),
		})
		if err != nil {
			return 0, err
		}
		s.granted, s.grantedAt, s.attached = append(s.granted, resp.ID), time.Now(), 0
	}
	s.attached++
	return s.granted[len(s.granted)-1], nil
}

func putOp(key, value []byte, lease int64) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{
		RequestPut: &pb.PutRequest{Key: key, Value: value, Lease: lease},
	}}
}

func deleteOp(key []byte) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{
		RequestDeleteRange: &pb.DeleteRangeRequest{Key: key},
	}}
}

func getOps(key []byte) []*pb.RequestOp {
	return []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{
		RequestRange: &pb.RangeRequest{Key: key},
	}}}
}

// optimistic returns a transaction that executes op if the key has the given modification revision.
// Otherwise it reads the key, unless it was meant to create it.
func optimistic(key []byte, revision int64, op *pb.RequestOp) *pb.TxnRequest {
	txn := &pb.TxnRequest{
		Compare: []*pb.Compare{{
			Key: key, Target: pb.Compare_MOD,
			TargetUnion: &pb.Compare_ModRevision{ModRevision: revision},
		}},
		Success: []*pb.RequestOp{op},
	}
	if revision != 0 {
		txn.Failure = getOps(key)
	}
	return txn
}

// current returns the key that a failed transaction read, or nil.
func current(resp *pb.TxnResponse) *mvccpb.KeyValue {
	for _, r := range resp.Responses {
		if kvs := r.GetResponseRange().GetKvs(); len(kvs) > 0 {
			return kvs[0]
		}
	}
	return nil
}

// compact runs one round of the compactor. The API server that first updates the compaction key
// compacts the store at the revision of its previous round.
func (s *apiServer) compact(ctx context.Context, key []byte) (compacted bool, err error) {
	conn, revision := s.conns[events], s.compactRevision
	resp, err := conn.Txn(ctx, &pb.TxnRequest{
		Compare: []*pb.Compare{{
			Key: key, Target: pb.Compare_VERSION,
			TargetUnion: &pb.Compare_Version{Version: s.compactVersion},
		}},
		Success: []*pb.RequestOp{putOp(key, strconv.AppendInt(nil, revision, 10), 0)},
		Failure: getOps(key),
	})
	if err != nil {
		return false, fmt.Errorf("failed to update the compaction key: %w", err)
	}
	if s.compactRevision = resp.Header.GetRevision(); !resp.Succeeded {
		s.compactVersion = current(resp).GetVersion()
		return false, nil
	}
	s.compactVersion++
	_, err = conn.Compact(ctx, revision)
	if err != nil && !isEtcdError(err, rpctypes.ErrGRPCCompacted) { // another client was ahead
		return false, fmt.Errorf("failed to compact: %w", err)
	}
	return err == nil, nil
}
