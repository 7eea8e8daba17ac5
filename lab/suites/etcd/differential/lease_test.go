package differential

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/protobuf/proto"
)

// lease sends a Lease request to the next member and records the response. The remaining TTL
// depends on timing, so it is recorded only if it is not within slack of the granted TTL.
func (s *script) lease(req proto.Message) {
	ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
	defer cancel()
	leases := pb.NewLeaseClient(s.side.conns[s.next%len(s.side.conns)])
	s.next++
	var resp proto.Message
	var err error
	switch r := req.(type) {
	case *pb.LeaseGrantRequest:
		resp, err = leases.LeaseGrant(ctx, r)
	case *pb.LeaseRevokeRequest:
		resp, err = leases.LeaseRevoke(ctx, r)
	case *pb.LeaseTimeToLiveRequest:
		var left *pb.LeaseTimeToLiveResponse
		left, err = leases.LeaseTimeToLive(ctx, r)
		if left != nil && left.TTL > 0 {
			const slack = 30
			if left.TTL > left.GrantedTTL || left.TTL < left.GrantedTTL-slack {
				s.record("remaining TTL",
					fmt.Sprintf("%d of %d", left.TTL, left.GrantedTTL))
			}
			left.TTL = left.GrantedTTL
		}
		if left != nil {
			slices.SortFunc(left.Keys, slices.Compare)
		}
		resp = left
	case *pb.LeaseLeasesRequest:
		var list *pb.LeaseLeasesResponse
		list, err = leases.LeaseLeases(ctx, r)
		if list != nil { // etcd orders them only on the leader
			slices.SortFunc(list.Leases, func(a, b *pb.LeaseStatus) int { return int(a.ID - b.ID) })
		}
		resp = list
	case *pb.LeaseKeepAliveRequest:
		resp, err = keepAliveOnce(ctx, leases, r)
	}
	// A follower reports its own revision, which may lag.
	switch r := resp.(type) {
	case *pb.LeaseTimeToLiveResponse:
		forgetRevision(r.GetHeader())
	case *pb.LeaseKeepAliveResponse:
		forgetRevision(r.GetHeader())
	}
	s.record(fmt.Sprintf("%T %s", req, describe(req)), render(resp, err))
}

func forgetRevision(h *pb.ResponseHeader) {
	if h != nil {
		h.Revision = 0
	}
}

func keepAliveOnce(
	ctx context.Context, leases pb.LeaseClient, req *pb.LeaseKeepAliveRequest,
) (*pb.LeaseKeepAliveResponse, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := leases.LeaseKeepAlive(ctx)
	if err != nil {
		return nil, err
	}
	if err := stream.Send(req); err != nil {
		return nil, err
	}
	return stream.Recv()
}

func TestLeases(t *testing.T) {
	compare(t, func(s *script) {
		const long = 1000
		for i := range 3 { // at every member
			id := int64(100 + i)
			s.lease(&pb.LeaseGrantRequest{ID: id, TTL: long})
			s.lease(&pb.LeaseGrantRequest{ID: id, TTL: long})
			s.call(&pb.PutRequest{Key: fmt.Appendf(nil, "a%d", i), Value: []byte("v"), Lease: id})
			s.call(&pb.PutRequest{Key: fmt.Appendf(nil, "b%d", i), Value: []byte("v"), Lease: id})
			s.lease(&pb.LeaseTimeToLiveRequest{ID: id, Keys: true})
			s.lease(&pb.LeaseTimeToLiveRequest{ID: id})
			s.lease(&pb.LeaseKeepAliveRequest{ID: id})
			s.lease(&pb.LeaseKeepAliveRequest{ID: 999})
			s.lease(&pb.LeaseTimeToLiveRequest{ID: 999, Keys: true})
			s.lease(&pb.LeaseRevokeRequest{ID: 999})
		}
		for _, r := range []*pb.LeaseGrantRequest{
			{ID: 110, TTL: 0}, {ID: 111, TTL: -7}, {ID: 112, TTL: 1}, {ID: -113, TTL: long},
			{ID: 114, TTL: 9000000000}, {ID: 115, TTL: 9000000001},
		} {
			s.lease(r)
		}
		s.lease(&pb.LeaseRevokeRequest{})
		s.lease(&pb.LeaseKeepAliveRequest{})
		s.lease(&pb.LeaseTimeToLiveRequest{})
		s.call(&pb.PutRequest{Key: []byte("k"), Lease: 12345})
		// Move keys to another lease, no lease, the same lease and an ignored lease, then use a
		// transaction and a delete.
		s.call(&pb.PutRequest{Key: []byte("a0"), Lease: 101, PrevKv: true})
		s.call(&pb.PutRequest{Key: []byte("b0"), PrevKv: true})
		s.call(&pb.PutRequest{Key: []byte("a1"), Lease: 101})
		s.call(&pb.PutRequest{Key: []byte("b1"), IgnoreLease: true})
		s.call(&pb.PutRequest{Key: []byte("b1"), IgnoreLease: true, Lease: 101})
		s.call(&pb.TxnRequest{
			Compare: []*pb.Compare{
				{
					Key: []byte("a0"), Target: pb.Compare_LEASE,
					TargetUnion: &pb.Compare_Lease{Lease: 101},
				},
			},
			Success: ops(opPut(&pb.PutRequest{Key: []byte("t"), Lease: 100}),
				opPut(&pb.PutRequest{Key: []byte("b2")})),
		})
		s.call(&pb.TxnRequest{
			Success: ops(opPut(&pb.PutRequest{Key: []byte("u")}),
				opPut(&pb.PutRequest{Key: []byte("w"), Lease: 12345})),
		})
		s.call(&pb.DeleteRangeRequest{Key: []byte("a2"), PrevKv: true})
		for _, id := range []int64{100, 101, 102} {
			s.lease(&pb.LeaseTimeToLiveRequest{ID: id, Keys: true})
		}
		s.lease(&pb.LeaseRevokeRequest{ID: 101})
		s.call(&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
		s.call(&pb.PutRequest{Key: []byte("n")})
		for _, id := range []int64{100, 102, -113, 114} {
			s.lease(&pb.LeaseRevokeRequest{ID: id})
		}
		s.call(&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
		for _, id := range []int64{110, 111, 112} { // these expire
			s.waitFor(id)
		}
		s.lease(&pb.LeaseLeasesRequest{})
	})
}

// waitFor waits until a lease has expired.
func (s *script) waitFor(id int64) {
	ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
	defer cancel()
	for tick := time.NewTicker(100 * time.Millisecond); ; {
		resp, err := s.side.client.TimeToLive(ctx, clientv3.LeaseID(id))
		if err != nil || resp.TTL == -1 {
			s.record(fmt.Sprintf("lease %d has expired", id), fmt.Sprint(err))
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// TestLeaseExpiry checks that keep-alives postpone expiry, and that a watcher sees all attached
// keys deleted in one revision.
func TestLeaseExpiry(t *testing.T) {
	compare(t, func(s *script) {
		c := s.side.client
		ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
		defer cancel()
		s.lease(&pb.LeaseGrantRequest{ID: 200, TTL: 2})
		s.call(&pb.PutRequest{Key: []byte("x/1"), Lease: 200})
		s.call(&pb.PutRequest{Key: []byte("x/2"), Lease: 200})
		watching := c.Watch(ctx, "x/", clientv3.WithPrefix(), clientv3.WithRev(s.base+1))
		keeping, stop := context.WithCancel(ctx)
		defer stop()
		kept, err := c.KeepAlive(keeping, 200)
		s.record("keep alive", fmt.Sprint(err))
		for range 5 { // longer than its TTL
			answer, ok := <-kept
			s.record("kept alive", fmt.Sprint(ok, answer != nil && answer.TTL == 2))
		}
		s.call(&pb.RangeRequest{Key: []byte("x/1")})
		stop()
		for seen := 0; seen < 4; {
			answer, ok := <-watching
			if !ok {
				s.record("watch", "ended")
				break
			}
			for _, e := range answer.Events {
				seen++
				s.record("event",
					fmt.Sprintf("%s %s at +%d", e.Type, e.Kv.Key, e.Kv.ModRevision-s.base))
			}
		}
		s.lease(&pb.LeaseKeepAliveRequest{ID: 200})
	})
}

// TestConcurrency runs etcd's session, mutex and election recipes with several clients.
func TestConcurrency(t *testing.T) {
	compare(t, func(s *script) {
		ctx, cancel := context.WithTimeout(s.ctx, 2*stepTimeout)
		defer cancel()
		sessions := make([]*concurrency.Session, 3)
		for i := range sessions {
			var err error
			if sessions[i], err = concurrency.NewSession(s.side.client, concurrency.WithTTL(5),
				concurrency.WithContext(ctx)); err != nil {
				s.record("session", fmt.Sprint(err))
				return
			}
		}
		first := concurrency.NewMutex(sessions[0], "lock")
		s.record("lock", fmt.Sprint(first.Lock(ctx)))
		second := concurrency.NewMutex(sessions[1], "lock")
		s.record("try a lock that is held", fmt.Sprint(second.TryLock(ctx)))
		locked := make(chan error, 1)
		go func() { locked <- second.Lock(ctx) }()
		s.record("unlock", fmt.Sprint(first.Unlock(ctx)))
		s.record("the next one has it", fmt.Sprint(<-locked))
		resp, err := s.side.client.Txn(ctx).If(second.IsOwner()).Then(clientv3.OpPut("guarded",
			"2")).Commit()
		s.record("write as the owner", fmt.Sprint(resp != nil && resp.Succeeded, err))
		resp, err = s.side.client.Txn(ctx).If(first.IsOwner()).Then(clientv3.OpPut("guarded",
			"1")).Commit()
		s.record("write as a stale owner", fmt.Sprint(resp != nil && resp.Succeeded, err))
		// The session ends while it holds the lock.
		third := concurrency.NewMutex(sessions[2], "lock")
		go func() { locked <- third.Lock(ctx) }()
		s.record("end a session", fmt.Sprint(sessions[1].Close()))
		s.record("the next one has it", fmt.Sprint(<-locked))
		s.record("unlock", fmt.Sprint(third.Unlock(ctx)))

		one, other := concurrency.NewElection(sessions[0], "election"),
			concurrency.NewElection(sessions[2], "election")
		s.record("campaign", fmt.Sprint(one.Campaign(ctx, "one")))
		seen := other.Observe(ctx)
		s.record("leader", string((<-seen).Kvs[0].Value))
		s.record("proclaim", fmt.Sprint(one.Proclaim(ctx, "one again")))
		s.record("leader", string((<-seen).Kvs[0].Value))
		go func() { locked <- other.Campaign(ctx, "other") }()
		s.record("resign", fmt.Sprint(one.Resign(ctx)))
		s.record("the next one is elected", fmt.Sprint(<-locked))
		s.record("leader", string((<-seen).Kvs[0].Value))
		s.record("resign", fmt.Sprint(other.Resign(ctx)))
		_, err = other.Leader(ctx)
		s.record("no leader", fmt.Sprint(err))
		for _, session := range []*concurrency.Session{sessions[0], sessions[2]} {
			s.record("end a session", fmt.Sprint(session.Close()))
		}
	})
}
