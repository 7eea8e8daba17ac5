package fault

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/cluster/latency"
	"github.com/kvorum/kvorum/internal/cluster/traffic"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/faults"
	"github.com/kvorum/kvorum/lab/harness"
)

// TestLatencyCauses runs the same workload under a fault and without one. "kvorum top" must name
// the fault's cause and no other, both at once and after the fault has ended.
func TestLatencyCauses(t *testing.T) {
	requireHeavy(t)
	const oneWay = 25 * time.Millisecond
	slowDisk := faults.DiskFaults{SlowSync: 40 * time.Millisecond}
	slowLink := faults.LinkFaults{DelayLeast: oneWay, DelayMost: oneWay}
	slowLinksOf := func(c *congestion, member int) []string {
		for peer := range members {
			c.network.SetLink(member, peer, slowLink)
			c.network.SetLink(peer, member, slowLink)
		}
		return []string{"slow_link " + c.Members[member].Name}
	}
	slowDisksOf := func(c *congestion, of ...int) (want []string) {
		for _, member := range of {
			c.disks[member].Set(slowDisk)
			want = append(want, "slow_disk "+c.Members[member].Name)
		}
		return want
	}
	// inject returns the expected causes. It may add to the workload.
	for _, scenario := range []struct {
		name   string
		inject func(c *congestion, w *workload) []string
	}{
		{"healthy", func(*congestion, *workload) []string { return nil }},
		{"busy", func(c *congestion, w *workload) []string {
			for i := range 1000 {
				w.repeat(0, c.putter(i%members))
			}
			return nil
		}},
		{"disk of the leader", func(c *congestion, _ *workload) []string {
			return slowDisksOf(c, c.leader)
		}},
		{"disk of a follower without clients", func(c *congestion, _ *workload) []string {
			slowDisksOf(c, c.otherFollower())
			return nil
		}},
		{"disks of both followers", func(c *congestion, _ *workload) []string {
			return slowDisksOf(c, c.follower, c.otherFollower())
		}},
		{"links of the leader", func(c *congestion, _ *workload) []string {
			return slowLinksOf(c, c.leader)
		}},
		{"links of a follower", func(c *congestion, _ *workload) []string {
			return slowLinksOf(c, c.follower)
		}},
		{"lists", func(c *congestion, w *workload) []string {
			harness.Must(c.T, concurrently(64, 20_000, func(i int) error {
				return c.put(c.Ctx, c.leader, fmt.Append(nil, "pods/", i), make([]byte, 100))
			}))
			for range 4 { // over REST, to be another client than the workload
				w.repeat(0, func(ctx context.Context) {
					_, _ = c.Members[c.leader].Get(ctx, "/kv/pods/?prefix&limit=10000")
				})
			}
			return []string{"heavy_lists rest"}
		}},
	} {
		t.Run(scenario.name, func(t *testing.T) {
			c := startCongestion(t)
			w := c.startWorkload()
			want := scenario.inject(c, w)
			from := c.awaitInterval(pingsToDetect)
			c.expectCauses(want, from)
			w.stop()
			c.heal()
			c.awaitInterval(-traffic.Interval)
			c.expectCauses(want, from)
		})
	}
	t.Run("pause of the leader", func(t *testing.T) {
		c := startCongestion(t)
		c.startWorkload()
		from := c.awaitInterval(-traffic.Interval).Add(traffic.Interval)
		paused := c.Members[c.leader]
		harness.Must(t, paused.Pause())
		wait.For(c.Ctx, 4*time.Second) // the duration of the fault
		harness.Must(t, paused.Resume())
		c.awaitInterval(-traffic.Interval)
		c.expectCauses([]string{"leader_election ", "paused_member " + paused.Name}, from)
	})
	t.Run("distant members", func(t *testing.T) {
		c := newCongestion(t)
		const distance = 15 * time.Millisecond
		c.network.Set(faults.LinkFaults{DelayLeast: distance, DelayMost: distance})
		c.start()
		c.startWorkload()
		l := c.expectCauses(nil, c.awaitInterval(pingsToDetect))
		if l.Writes.Network < 25 {
			t.Errorf("writes spend %v ms on the network, want a round trip", l.Writes.Network)
		}
	})
}

func (c *congestion) otherFollower() int { return (c.follower + 1) % members }

// pingsToDetect is the time of the two rounds of pings that a busy machine needs.
const pingsToDetect = 9 * time.Second

// awaitInterval waits for the end of the first interval that starts after a delay, and returns its
// start. Members divide their history by the wall clock, so there is no event to wait for.
func (c *congestion) awaitInterval(delay time.Duration) time.Time {
	from := time.Now().Add(delay + traffic.Interval).Truncate(traffic.Interval)
	wait.For(c.Ctx, time.Until(from.Add(traffic.Interval+time.Second)))
	return from
}

// expectCauses checks the interval that starts at from.
func (c *congestion) expectCauses(want []string, from time.Time) *latency.Latency {
	c.T.Helper()
	top := func(format string) string {
		// The range is widened to whole intervals, so one moment within the interval selects it.
		ago := time.Since(from) - time.Second
		out, err := c.Run("ip", "netns", "exec", c.network.Namespace(0),
			harness.Program(c.T, "kvorum"), "top", "--endpoints", c.Members[0].ClientURL(),
			"--ago", ago.String(), "--last=1ms", "-o", format)
		harness.Must(c.T, err)
		return out.Stdout
	}
	var result latency.Top
	harness.Must(c.T, json.Unmarshal([]byte(top("json")), &result))
	c.T.Logf("the leader is %s\n%s", c.Members[c.leader].Name, top("text"))
	var got []string
	for _, cause := range result.Latency.Causes {
		got = append(got, fmt.Sprint(cause.Kind, " ", cause.Member, cause.Peer, cause.Client.API))
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) || result.Latency.Writes.Requests == 0 {
		c.T.Errorf("got the causes %q for %v writes, want %q", got, result.Latency.Writes.Requests,
			want)
	}
	return result.Latency
}

// workload runs requests until it is stopped or the test ends.
type workload struct {
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// startWorkload writes and reads through the leader and one follower.
func (c *congestion) startWorkload() *workload {
	w := new(workload)
	w.ctx, w.cancel = context.WithCancel(c.Ctx)
	c.T.Cleanup(w.stop)
	for _, member := range []int{c.leader, c.follower} {
		w.repeat(20*time.Millisecond, c.putter(member))
		w.repeat(20*time.Millisecond, func(ctx context.Context) {
			_, _ = c.kv(member).Range(ctx, &pb.RangeRequest{Key: []byte("k")})
		})
	}
	return w
}

func (c *congestion) putter(member int) func(context.Context) {
	return func(ctx context.Context) { _ = c.put(ctx, member, []byte("k"), []byte("v")) }
}

func (w *workload) repeat(pause time.Duration, request func(context.Context)) {
	w.running.Go(func() {
		for wait.For(w.ctx, pause) && w.ctx.Err() == nil {
			request(w.ctx)
		}
	})
}

func (w *workload) stop() {
	w.cancel()
	w.running.Wait()
}
