package differential

import (
	"context"
	"fmt"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/protobuf/proto"
)

// recipe records a response of the lock or election service, without Kvorum's additional fields.
func recipe[R proto.Message](s *script, label string, resp R, err error) {
	if resp.ProtoReflect().IsValid() {
		resp.ProtoReflect().SetUnknown(nil)
	}
	s.record(label, render(resp, err))
}

func TestLockService(t *testing.T) {
	compare(t, func(s *script) {
		ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
		defer cancel()
		locks := make([]v3lockpb.LockClient, len(s.side.conns))
		for i, conn := range s.side.conns {
			locks[i] = v3lockpb.NewLockClient(conn)
		}
		name := []byte("l")
		for id := range int64(3) {
			s.lease(&pb.LeaseGrantRequest{ID: 300 + id, TTL: 600})
		}
		one, err := locks[0].Lock(ctx, &v3lockpb.LockRequest{Name: name, Lease: 300})
		recipe(s, "lock", one, err)
		// Unlike etcd, Kvorum would write a key of version 1 again, and all revisions would differ.
		s.call(&pb.PutRequest{Key: one.GetKey(), Lease: 300})
		again, err := locks[0].Lock(ctx, &v3lockpb.LockRequest{Name: name, Lease: 300})
		recipe(s, "lock again", again, err)
		type answer struct {
			resp *v3lockpb.LockResponse
			err  error
		}
		got := make(chan answer)
		go func() {
			resp, err := locks[1].Lock(ctx, &v3lockpb.LockRequest{Name: name, Lease: 301})
			got <- answer{resp, err}
		}()
		s.waitForKeys(ctx, "l/", 2)
		unlocked, err := locks[2].Unlock(ctx, &v3lockpb.UnlockRequest{Key: one.GetKey()})
		recipe(s, "unlock", unlocked, err)
		next := <-got
		recipe(s, "the next one", next.resp, next.err)
		go func() {
			resp, err := locks[2].Lock(ctx, &v3lockpb.LockRequest{Name: name, Lease: 302})
			got <- answer{resp, err}
		}()
		s.waitForKeys(ctx, "l/", 2)
		s.lease(&pb.LeaseRevokeRequest{ID: 301})
		next = <-got
		recipe(s, "after the holder's lease is revoked", next.resp, next.err)
		unlocked, err = locks[0].Unlock(ctx, &v3lockpb.UnlockRequest{Key: []byte("none")})
		recipe(s, "unlock what is not locked", unlocked, err)
		unlocked, err = locks[0].Unlock(ctx, &v3lockpb.UnlockRequest{})
		recipe(s, "unlock nothing", unlocked, err)
		missing, err := locks[0].Lock(ctx, &v3lockpb.LockRequest{Name: name, Lease: 399})
		recipe(s, "lock with a lease that is not there", missing, err)
		s.lease(&pb.LeaseRevokeRequest{ID: 300})
		s.lease(&pb.LeaseRevokeRequest{ID: 302})
	})
}

func TestElectionService(t *testing.T) {
	compare(t, func(s *script) {
		ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
		defer cancel()
		elections := make([]v3electionpb.ElectionClient, len(s.side.conns))
		for i, conn := range s.side.conns {
			elections[i] = v3electionpb.NewElectionClient(conn)
		}
		name := []byte("e")
		for id := range int64(2) {
			s.lease(&pb.LeaseGrantRequest{ID: 310 + id, TTL: 600})
		}
		leader, err := elections[0].Leader(ctx, &v3electionpb.LeaderRequest{Name: name})
		recipe(s, "leader", leader, err)
		watching, err := elections[2].Observe(ctx, &v3electionpb.LeaderRequest{Name: name})
		s.record("observe", fmt.Sprint(err))
		observed := func() {
			resp, err := watching.Recv()
			if resp != nil {
				forgetRevision(resp.Header)
			}
			recipe(s, "observed", resp, err)
		}
		one, err := elections[0].Campaign(ctx, &v3electionpb.CampaignRequest{
			Name: name, Lease: 310, Value: []byte("one"),
		})
		recipe(s, "campaign", one, err)
		observed()
		proclaimed, err := elections[1].Proclaim(ctx, &v3electionpb.ProclaimRequest{
			Leader: one.GetLeader(), Value: []byte("one again"),
		})
		recipe(s, "proclaim", proclaimed, err)
		observed()
		type answer struct {
			resp *v3electionpb.CampaignResponse
			err  error
		}
		got := make(chan answer)
		go func() {
			resp, err := elections[1].Campaign(ctx, &v3electionpb.CampaignRequest{
				Name: name, Lease: 311, Value: []byte("two"),
			})
			got <- answer{resp, err}
		}()
		s.waitForKeys(ctx, "e/", 2)
		resigned, err := elections[0].Resign(ctx,
			&v3electionpb.ResignRequest{Leader: one.GetLeader()})
		recipe(s, "resign", resigned, err)
		two := <-got
		recipe(s, "the next one", two.resp, two.err)
		observed()
		leader, err = elections[0].Leader(ctx, &v3electionpb.LeaderRequest{Name: name})
		recipe(s, "leader", leader, err)
		proclaimed, err = elections[1].Proclaim(ctx, &v3electionpb.ProclaimRequest{
			Leader: one.GetLeader(), Value: []byte("stale"),
		})
		recipe(s, "proclaim after resigning", proclaimed, err)
		resigned, err = elections[0].Resign(ctx,
			&v3electionpb.ResignRequest{Leader: one.GetLeader()})
		recipe(s, "resign twice", resigned, err)
		again, err := elections[2].Campaign(ctx, &v3electionpb.CampaignRequest{
			Name: name, Lease: 311, Value: []byte("two again"),
		})
		recipe(s, "campaign again", again, err)
		observed()
		resigned, err = elections[0].Resign(ctx, &v3electionpb.ResignRequest{})
		recipe(s, "resign without a leader key", resigned, err)
		proclaimed, err = elections[0].Proclaim(ctx, &v3electionpb.ProclaimRequest{})
		recipe(s, "proclaim without a leader key", proclaimed, err)
		missing, err := elections[0].Campaign(ctx, &v3electionpb.CampaignRequest{
			Name: name, Lease: 399,
		})
		recipe(s, "campaign with a lease that is not there", missing, err)
		s.lease(&pb.LeaseRevokeRequest{ID: 310})
		s.lease(&pb.LeaseRevokeRequest{ID: 311})
		leader, err = elections[0].Leader(ctx, &v3electionpb.LeaderRequest{Name: name})
		recipe(s, "leader", leader, err)
	})
}

// waitForKeys waits until want keys have the prefix.
func (s *script) waitForKeys(ctx context.Context, prefix string, want int64) {
	end := []byte(prefix)
	end[len(end)-1]++
	r := &pb.RangeRequest{Key: []byte(prefix), RangeEnd: end, CountOnly: true}
	for ctx.Err() == nil {
		if resp, err := s.side.kv(0).Range(ctx, r); err == nil && resp.Count == want {
			break
		}
	}
	s.record(fmt.Sprintf("wait for %d keys below %s", want, prefix), fmt.Sprint(ctx.Err()))
}
