package takeover

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/load"
)

var (
	cycles = flag.Int("cycles", 3, "number of times to kill etcd and migrate its data")
	seed   = flag.Uint64("seed", 1, "random seed of the first cycle, incremented for each cycle")
)

const (
	size     = 3
	password = "secret"
	// stepMax is the timeout for every wait.
	stepMax = 90 * time.Second
)

func TestTakeOverUnderLoad(t *testing.T) {
	for n := *seed; n < *seed+uint64(*cycles); n++ {
		if !t.Run(fmt.Sprint("seed=", n), func(t *testing.T) { cycle(t, n) }) {
			t.Fatalf("reproduce with -cycles=1 -seed=%d", n)
		}
	}
}

var must = harness.Must

// cycle runs one migration, with parameters chosen by the seed.
func cycle(t *testing.T, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 0))
	c := startEtcd(t, "--snapshot-count="+pick(rng, "50", "500", "10000"))
	want := fill(t, c, rng, seed)
	useKvorum(c.Members...)
	began := time.Now()
	c.StartReady(c.Members...)
	took := time.Since(began)
	want.check(t, c)
	t.Logf("seed %d: %d acknowledged writes, revisions %d to %d, member %d killed early; serving "+
		"after %v",
		seed, len(want.acked), want.from, want.last(), want.away, took.Round(time.Millisecond))
	stopTogether(c)
}

func startEtcd(t *testing.T, flags ...string) *harness.Cluster {
	harness.Program(t, "kvorum") // build it before the timeouts begin
	return harness.StartCluster(t, harness.Config{
		Size: size, Program: []string{harness.Program(t, "3.7")},
		Flags: append(flags, "--bcrypt-cost=4", "--initial-cluster-token=t"),
	})
}

// useKvorum replaces the program of stopped members, and keeps their flags and directories.
func useKvorum(members ...*harness.Member) {
	for _, m := range members {
		m.Program = []string{harness.Program(m.Cluster.T, "kvorum"), "etcd"}
	}
}

// stopTogether checks that the members shut down in time when all receive SIGTERM at once.
func stopTogether(c *harness.Cluster) {
	var stopping sync.WaitGroup
	for _, m := range c.Members {
		stopping.Go(func() {
			if err := m.Stop(procs.DefaultStopGrace); err != nil {
				c.T.Error(err)
			}
		})
	}
	stopping.Wait()
}

// TestOneByOne replaces the members one at a time while clients write. Writes that the two
// remaining etcd members acknowledge after the first replacement must survive.
func TestOneByOne(t *testing.T) {
	c := startEtcd(t)
	ctx, cancel := context.WithTimeout(t.Context(), stepMax)
	defer cancel()
	want, l := begin(ctx, t, c, *seed)
	defer l.Stop()
	for i, m := range c.Members {
		must(t, l.Await(ctx, stepMax, 100))
		must(t, m.Stop(procs.DefaultStopGrace))
		useKvorum(m)
		must(t, m.Start())
		must(t, m.Printed(ctx))
		if i == 1 { // keep a quorum when the third member stops
			must(t, c.Members[0].Ready(ctx))
		}
	}
	for _, m := range c.Members {
		m.AwaitReady()
	}
	must(t, l.Await(ctx, stepMax, 100))
	l.Stop()
	want.acked = l.Acked()
	want.check(t, c)
	stopTogether(c)
}

// connect returns a new client for each member, authenticated as user.
func connect(c *harness.Cluster, user string) (clients []*clientv3.Client) {
	for _, m := range c.Members {
		clients = append(clients, harness.Connect(c.T, clientv3.Config{
			Endpoints: []string{m.Client}, DialTimeout: stepMax, Username: user, Password: password,
		}))
	}
	return clients
}

// begin creates a lease, users and roles in etcd, enables authentication and starts the load.
func begin(
	ctx context.Context, t *testing.T, c *harness.Cluster, seed uint64,
) (*expected, *load.Writes) {
	t.Helper()
	first := c.Members[0].Etcd()
	grant, err := first.Grant(ctx, 3600)
	must(t, err)
	put, err := first.Put(ctx, "leased", "x", clientv3.WithLease(grant.ID))
	must(t, err)
	want := &expected{lease: grant.ID, from: put.Header.Revision, away: -1}
	_, err1 := first.UserAdd(ctx, "root", password)
	_, err2 := first.RoleAdd(ctx, "loader")
	_, err3 := first.RoleGrantPermission(ctx, "loader", "load/", "load0",
		clientv3.PermissionType(clientv3.PermReadWrite))
	_, err4 := first.UserAdd(ctx, "loader", password)
	_, err5 := first.UserGrantRole(ctx, "loader", "loader")
	_, err6 := first.UserGrantRole(ctx, "root", "root")
	_, err7 := first.AuthEnable(ctx)
	must(t, errors.Join(err1, err2, err3, err4, err5, err6, err7))

	users := connect(c, "loader")
	l := startLoad(t.Context(), t, users, grant.ID, seed)
	return want, l
}

// fill writes to etcd and kills it under load.
func fill(t *testing.T, c *harness.Cluster, rng *rand.Rand, seed uint64) *expected {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), stepMax)
	defer cancel()
	want, l := begin(ctx, t, c, seed)
	defer l.Stop()
	goal := 200 + rng.IntN(800)
	must(t, l.Reach(ctx, stepMax, goal/2))
	if rng.IntN(2) == 0 {
		must(t, want.compact(ctx, connect(c, "root")[0]))
	}
	if rng.IntN(3) == 0 { // make one member lag behind
		want.away = rng.IntN(size)
		must(t, c.Members[want.away].Kill())
	}
	must(t, l.Reach(ctx, stepMax, goal))
	for _, m := range c.Members {
		if m.Running() {
			m.MayExit.Store(true)
			must(t, m.Signal(syscall.SIGKILL))
		}
	}
	c.Kill(c.Members...)
	l.Stop()
	want.acked = l.Acked()
	return want
}

// compact compacts the history up to the current revision. The compaction is still running on each
// member when it is killed.
func (e *expected) compact(ctx context.Context, c *clientv3.Client) error {
	now, err := c.Get(ctx, "leased")
	if err != nil {
		return err
	}
	e.from = now.Header.Revision
	_, err = c.Compact(ctx, e.from)
	return err
}
