package rollout

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// firstWriteTimeout bounds the time from deployment to the first acknowledged write.
	// retryTimeout bounds the retries of each later write.
	firstWriteTimeout = time.Minute
	retryTimeout      = 10 * time.Second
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
	must(t, err)
	defer c.Close()
	w := &writer{t: t, client: c, timeout: firstWriteTimeout - time.Since(began)}
	w.write()
	t.Logf("the first write was acknowledged after %v", since(began))
	w.timeout = retryTimeout
	w.start()
	var before map[string]uint64
	for _, replicas := range []int{5, 3, 5} {
		must(t, set.Scale(replicas))
		members := awaitVoters(t, c, replicas)
		must(t, set.AwaitReady())
		t.Logf("%d members after %v, %d writes", replicas, since(began), w.count())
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
	must(t, set.Upgrade())
	t.Logf("upgraded after %v", since(began))
	w.finish()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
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
