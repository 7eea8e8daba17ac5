package upgrade

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/lab/harness"
)

// TestSharesDuringAnUpgrade checks that members without --kubernetes-shares apply the same writes
// and compactions as the member that rejects a flood.
func TestSharesDuringAnUpgrade(t *testing.T) {
	testrun.RequireFull(t)
	t.Parallel()
	c := harness.NewCluster(t, harness.Config{
		Size: 3, Program: []string{harness.Program(t, "kvorum"), "serve"},
		Flags: []string{"--quota-backend-bytes=4194304"},
	})
	guarded := c.Members[0]
	guarded.Flags = append([]string{"--kubernetes-shares"}, guarded.Flags...)
	c.Members[2].Program = []string{harness.Release(t, lastRelease), "serve"}
	c.StartReady(c.Members...)

	const lease, reports = "/registry/leases/kube-node-lease/a", "/registry/example.com/reports/"
	value := strings.Repeat("x", 16<<10)
	// put repeats a write that has failed for another reason, such as an election.
	put := func(key string) (rejected bool) {
		c.Until("the result of a put", func(ctx context.Context) error {
			_, err := guarded.Etcd().Put(ctx, key, value)
			rejected = errors.Is(err, rpctypes.ErrNoSpace)
			if rejected {
				return nil
			}
			return err
		})
		return rejected
	}
	const leases = 3 // one lease of this size would be a flood itself
	for i := range leases {
		put(fmt.Sprint(lease, i))
	}
	created := 0
	for !put(fmt.Sprint(reports, created)) {
		created++
	}
	for i := range 30 { // their history exceeds the reserve
		if put(fmt.Sprint(lease, i%leases)) {
			t.Fatalf("renewal %d was rejected, after %d reports", i, created)
		}
	}

	c.Until("the members agree", func(ctx context.Context) error {
		states := map[string]bool{}
		for _, m := range c.Members {
			h, err := m.Maintenance().HashKV(ctx, m.Endpoint(), 0)
			if err != nil {
				return err
			}
			if h.CompactRevision <= 0 {
				return fmt.Errorf("%s has not compacted", m.Name)
			}
			states[fmt.Sprint(h.Header.Revision, h.CompactRevision, h.Hash)] = true
		}
		if len(states) > 1 {
			return fmt.Errorf("revisions and hashes differ: %v", states)
		}
		return nil
	})
}
