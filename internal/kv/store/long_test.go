package store

import (
	"context"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/lease"
)

// during is a lease observer that runs in the middle of Apply, when a lease is revoked.
type during func()

func (during) Granted(lease.Lease) {}
func (d during) Revoked(lease.ID)  { d() }

func revoke(id int64) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{LeaseRevoke: &pb.LeaseRevokeRequest{ID: id}}
}

// TestReadsDoNotWaitForALongApply checks that reads return the previous state while an Apply call
// that touches many keys is in progress.
func TestReadsDoNotWaitForALongApply(t *testing.T) {
	for _, many := range []any{
		&pb.DeleteRangeRequest{Key: []byte("k"), RangeEnd: []byte("l")},
		&pb.TxnRequest{Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{
			RequestTxn: &pb.TxnRequest{Success: []*pb.RequestOp{opRange(&pb.RangeRequest{
				Key: []byte("k"), RangeEnd: []byte("l"), CountOnly: true,
			})}},
		}}}},
		revoke(7),
		withExtension(testPosition.Term, &pb.InternalRaftRequest{}, 7),
	} {
		t.Run(fmt.Sprint(many), func(t *testing.T) {
			const keys = 10
			requested := false
			opts := testOptions(vfs.NewMem())
			opts.LongKeys = keys - 1
			s := mustCreate(t, opts)
			s.ObserveLeases(during(func() {
				requested = true
				resp, err := s.Range(context.Background(),
					&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")})
				if err != nil || resp.Count != keys || resp.Header.Revision != s.Revision() ||
					s.Keys() != keys {
					t.Errorf("read during Apply: %v, %v, %d keys at %d", resp, err, s.Keys(),
						s.Revision())
				}
			}))
			defer mustClose(t, s)
			mustApply(t, s, grant(7, 60), grant(8, 60))
			for i := range keys {
				mustApply(t, s, leased(fmt.Sprint("k", i), 7))
			}
			mustApply(t, s, many, revoke(8))
			if !requested {
				t.Error("the read during Apply never ran")
			}
		})
	}
}
