package member_test

import (
	"errors"
	"testing"

	"google.golang.org/grpc/metadata"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/cluster/rpcext"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/replica"
)

// TestTwoMembersVoteWithoutDatabases runs without autopilot. One database fails while its member
// runs, and the other one cannot be opened.
func TestTwoMembersVoteWithoutDatabases(t *testing.T) {
	t.Parallel()
	c := membertest.StartTrial(t, 1, func(*member.Config) {})
	intact, running := c.Members[0], c.Members[1]
	membertest.MustSucceed(t)(nil, running.Close())
	running = c.Reopen(running) // empties its caches
	c.Members[1] = running
	c.AwaitHealth()
	membertest.MustSucceed(t)(nil,
		running.Local.Engine.TransferLeadership(t.Context(), running.Local.ID()))
	stream := running.Watches.NewWatch(t.Context())
	defer stream.Close()
	stream.Create(watch.Spec{Key: []byte("unchanged")})

	membertest.MustSucceed(t)(nil, c.Members[2].Close())
	c.Members[2].FailReads("db-000001/MANIFEST")
	c.Members[2] = c.Reopen(c.Members[2])
	running.FailReads("db-000001/")
	membertest.WaitFor(t, "the failure", func() bool {
		_ = c.Write(intact, 2*c.Rand.IntN(membertest.TrialKeys/2))
		return running.Store.Flush() == nil && running.Store.Failure() != nil
	})
	next(t, stream, func(r *watch.Response) bool { return errors.Is(r.Reason, store.ErrDamaged) })
	membertest.WaitFor(t, "the transfer", func() bool {
		return intact.Local.Engine.Leadership().Leader == intact.Local.ID()
	})
	// A leader sends its entries before it has synced them. If it stopped now, the others could
	// have longer logs and refuse their votes; see TestRepairWithoutLeader.
	membertest.WaitFor(t, "a write", func() bool { return c.Write(intact, 1) == nil })

	// Only the votes of the other two can elect it again.
	membertest.MustSucceed(t)(nil, intact.Close())
	c.Members[0] = c.Reopen(intact)
	membertest.WaitFor(t, "a write", func() bool { return c.Write(c.Members[0], 1) == nil })
	for _, m := range c.Members[1:] {
		for _, err := range []error{c.Read(m, 1), c.Write(m, 1),
			m.Local.Healthy(t.Context(), false)} {
			if !errors.Is(err, store.ErrDamaged) || errors.Is(err, replica.ErrUnknown) {
				t.Errorf("%s returned %v", m.Config.Name, err)
			}
		}
		if o := m.Integrity.Observe(); len(o) != 1 || o[0].Code != health.DatabaseUnreadable ||
			m.Local.Healthy(t.Context(), true) != nil {
			t.Errorf("%s reports %v, or fails its liveness probe", m.Config.Name, o)
		}
		ctx := metadata.NewIncomingContext(t.Context(),
			metadata.Pairs(rpcext.RepairKey, m.Local.ID().String()))
		membertest.WaitFor(t, "the repair", func() bool {
			_, err := c.Members[0].Maintenance.Defragment(ctx, nil)
			return err == nil
		})
	}
	c.AwaitHealth()
	c.CheckAll()
}
