package member_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/replica"
)

// leaderWithTimers waits for a member that tracks the lease, and returns it with the time left.
func leaderWithTimers(
	t *testing.T, members []*membertest.Member,
) (at *membertest.Member, left time.Duration) {
	membertest.WaitFor(t, "a leader that tracks the lease", func() bool {
		for _, m := range members {
			var err error
			left, _, err = m.Leases.Lessor.Remaining(1)
			if err == nil && m.Local.Leadership().Role == replica.Leader {
				at = m
				return true
			}
		}
		return false
	})
	return at, left
}

// A rolling restart stops the leader right after the transfer. After a crash, the TTL starts again.
func TestLeaseKeepsItsRemainingTimeOnlyAcrossATransfer(t *testing.T) {
	t.Parallel()
	const ttl, aged = 280 * time.Second, 100 * time.Second
	patient := func(cfg *member.Config) { cfg.FS, cfg.ElectionTicks = vfs.NewMem(), 100 }
	members := membertest.NewCluster(t).Bootstrap(patient, patient, patient, patient, patient)
	membertest.WaitFor(t, "the feature level", func() bool {
		return members[0].Local.FeatureLevel() >= level.LeaseHandover
	})
	grant := &pb.LeaseGrantRequest{ID: 1, TTL: int64(ttl / time.Second)}
	membertest.MustSucceed(t)(members[0].Leases.LeaseGrant(t.Context(), grant))

	// Only a leader that has inherited the lease accepts a shorter time for it.
	first, _ := leaderWithTimers(t, members)
	membertest.MustSucceed(t)(nil, first.Cluster.HandOver(t.Context()))
	second, _ := leaderWithTimers(t, members)
	granted, _ := second.Store.LookUpLease(1)
	aging, err := json.Marshal(lease.Handover{
		Term:   uint64(second.Local.Leadership().Term) - 1,
		Leases: []lease.Deadline{{ID: 1, GrantIndex: granted.GrantIndex, Left: aged}},
	})
	membertest.MustSucceed(t)(nil, err)
	membertest.MustSucceed(t)(second.Leases.Lessor.Inherit(t.Context(), wrapperspb.Bytes(aging)))

	second.StopGracefully(t)
	third, left := leaderWithTimers(t, members)
	if left > aged+time.Minute {
		t.Errorf("%v left after a transfer, but %v before", left, aged)
	}
	membertest.MustSucceed(t)(nil, third.Close())
	if _, left := leaderWithTimers(t, members); left < ttl-time.Minute {
		t.Errorf("%v left after a failover, want the TTL of %v", left, ttl)
	}
}
