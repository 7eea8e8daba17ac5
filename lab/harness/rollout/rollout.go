package rollout

import (
	"context"
	"fmt"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/load"
)

const (
	// firstWriteTimeout bounds the time from deployment to the first acknowledged write.
	// retryTimeout bounds the retries of each later write.
	firstWriteTimeout = time.Minute
	retryTimeout      = 10 * time.Second
	// retryDelay is the pause after a failed write, and writeDelay that after a successful one.
	retryDelay, writeDelay = 50 * time.Millisecond, 10 * time.Millisecond
	// pollInterval is the interval between membership checks.
	pollInterval = 200 * time.Millisecond
)

// Set is a StatefulSet of members.
type Set interface {
	// Scale sets the replica count and waits until surplus pods are gone.
	Scale(replicas int) error
	// AwaitReady returns when all pods are ready.
	AwaitReady() error
	// Upgrade performs a rolling restart.
	Upgrade() error
}

// Run tests a StatefulSet of three pods that was deployed at the time began. It scales the set to
// five, three and five again (reusing the volumes of removed members), and performs a rolling
// restart. A client that retries must lose no write. Without endpoints, the client uses the set's
// service.
func Run(t *testing.T, set Set, name string, began time.Time, cfg client.Config) {
	t.Helper()
	if len(cfg.Endpoints) == 0 {
		cfg.Endpoints = []string{"http://" + name + ":2379"}
	}
	c, err := client.Open(cfg)
	harness.Must(t, err)
	defer c.Close()
	harness.Must(t, put(t.Context(), c, "first", firstWriteTimeout-time.Since(began)))
	t.Logf("the first write was acknowledged after %v", since(began))
	writes := load.Start(t.Context(), t, load.Config{
		Writers: 1, Interval: writeDelay, Timeout: retryTimeout, Drain: true,
		Write: func(ctx context.Context, _, n int) (load.Write, error) {
			return load.Write{}, put(ctx, c, fmt.Sprintf("k%08d", n), 0)
		},
	})
	var before map[string]uint64
	for _, replicas := range []int{5, 3, 5} {
		harness.Must(t, set.Scale(replicas))
		members := awaitVoters(t, c, replicas)
		harness.Must(t, set.AwaitReady())
		t.Logf("%d members after %v, %d writes", replicas, since(began),
			writes.Succeeded()[0])
		for i := range replicas {
			// A removed member must rejoin with a new ID.
			pod, stayed := fmt.Sprintf("%s-%d", name, i), i < 3
			is, was := members[pod], before[pod]
			if is == 0 || was != 0 && (was == is) != stayed {
				t.Errorf("%s has member ID %x, and had %x before scaling", pod, is, was)
			}
		}
		if replicas == 5 {
			before = members
		}
	}
	harness.Must(t, set.Upgrade())
	t.Logf("upgraded after %v", since(began))
	writes.Stop()
	harness.Must(t, writes.Err())
	ctx, cancel := context.WithTimeout(t.Context(), retryTimeout)
	defer cancel()
	resp, err := c.Range(ctx, &pb.RangeRequest{
		Key: []byte("k"), RangeEnd: []byte("l"), CountOnly: true,
	})
	if written := writes.Succeeded()[0]; err != nil || resp.Count != int64(written) {
		t.Errorf("%d keys were written, the cluster has %d: %v", written, resp.GetCount(), err)
	}
}

// put retries a write until it is acknowledged. A timeout of 0 leaves the limit to ctx.
func put(ctx context.Context, c *client.Client, key string, timeout time.Duration) error {
	poll := harness.Poll{Timeout: timeout, Interval: retryDelay}
	return poll.Until(ctx, "a write of "+key, func(ctx context.Context) error {
		_, err := c.Put(ctx, &pb.PutRequest{Key: []byte(key), Value: []byte("v")})
		return err
	})
}

func since(began time.Time) time.Duration { return time.Since(began).Round(time.Millisecond) }

// awaitVoters waits until the cluster has exactly want members, all of them voters. It returns
// their IDs by name.
func awaitVoters(t *testing.T, c *client.Client, want int) map[string]uint64 {
	t.Helper()
	tick := time.Tick(pollInterval)
	for {
		if !wait.On(t.Context(), tick) {
			t.Fatal(t.Context().Err())
		}
		ctx, cancel := context.WithTimeout(t.Context(), retryTimeout)
		list, err := c.MemberList(ctx, true)
		cancel()
		if err != nil || len(list.Members) != want {
			continue
		}
		voters := make(map[string]uint64)
		for _, m := range list.Members {
			if !memberspb.Learns(m) && m.Name != "" {
				voters[m.Name] = m.ID
			}
		}
		if len(voters) == want {
			return voters
		}
	}
}
