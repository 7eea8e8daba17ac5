package rolling

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/lab/harness"
)

// These limits on etcd's log are so low that a slow restart needs a snapshot.
const snapshotCount, catchUpEntries = 200, 200

// setup describes an etcd cluster.
type setup struct {
	version   string
	size      int
	tls, auth bool
	// partitions routes the peers' connections through proxies. movingClients does the same for
	// clients, so that an endpoint can move to a new member.
	partitions, movingClients bool
	flags                     []string
}

// rollout switches the members of a cluster between etcd and Kvorum.
type rollout struct {
	*harness.Cluster
	setup
	network *network
	// endpoints has one client URL for each element of Members, which outlives a replacement.
	endpoints []string
	forwards  []*proxy // the endpoints' proxies, with movingClients
	ids       map[*member]uint64
	// runsEtcd has the members that have been started as etcd and not been stopped, and
	// etcdProcesses counts them for other goroutines.
	runsEtcd      map[*member]bool
	etcdProcesses atomic.Int32
}

type member = harness.Member

func startEtcd(t *testing.T, s setup) *rollout {
	t.Helper()
	c := &rollout{
		setup: s, network: newNetwork(t), ids: map[*member]uint64{}, runsEtcd: map[*member]bool{},
	}
	cfg := harness.Config{Size: s.size, Flags: s.flags, Args: c.args, Poll: harness.Poll{
		Timeout: *stepMax, Attempt: *stepMax / 10, Interval: 50 * time.Millisecond,
	}}
	if s.tls {
		cfg.Security = harness.MutualTLS
	}
	c.Cluster = harness.NewCluster(t, cfg)
	for _, m := range c.Members {
		c.routePeers(m)
		address := m.Client
		if s.movingClients {
			p := c.network.forward(m.Client, nil)
			c.forwards, address = append(c.forwards, p), p.address()
		}
		c.endpoints = append(c.endpoints, c.URL(address))
	}
	for _, m := range c.Members {
		c.start(m, s.version)
	}
	for _, m := range c.Members {
		c.ids[m] = m.Header().MemberId
		c.UntilTrue(m.Name+" logs the cluster version", func() bool {
			return logCount(m, `"cluster-version":"`+c.version)+logCount(m, `"to":"`+c.version) > 0
		})
	}
	if s.auth {
		c.addReader()
		c.EnableAuth(password)
	}
	return c
}

func (c *rollout) args(m *member) []string {
	catchUp := "--snapshot-catchup-entries="
	if c.version == "3.5" {
		catchUp = "--experimental-snapshot-catchup-entries="
	}
	args := append(m.EtcdArgs(), "--bcrypt-cost=4", "--initial-cluster-token="+filepath.Base(c.Dir),
		fmt.Sprint("--snapshot-count=", snapshotCount), fmt.Sprint(catchUp, catchUpEntries))
	if slices.Index(c.Created, m) >= c.size {
		args = append(args, "--initial-cluster-state=existing")
	}
	return args
}

func (c *rollout) routePeers(m *member) {
	if c.partitions {
		m.AdvertisedPeer = c.network.forward(m.Peer, m.Member).address()
	}
}

func (c *rollout) logf(format string, args ...any) {
	c.T.Helper()
	c.T.Logf("%s %s", time.Now().Format("15:04:05.000"), fmt.Sprintf(format, args...))
}

// start starts a member as "kvorum" or as a version of etcd. m.Start repeats the command.
func (c *rollout) start(m *member, name string, flags ...string) {
	c.T.Helper()
	if *baseline {
		name = c.version
	}
	m.Program, m.Flags = []string{harness.Program(c.T, name)}, slices.Concat(c.Flags, flags)
	if c.runsEtcd[m] = name != "kvorum"; c.runsEtcd[m] {
		c.etcdProcesses.Add(1)
	} else {
		m.Program = append(m.Program, "etcd")
	}
	c.logf("starting %s as %s", m.Name, name)
	must(c.T, m.Start())
}

// stop stops a member with SIGTERM. etcd waits seven seconds for its clients' watches before it
// transfers leadership, so it is killed earlier unless pauses are being measured.
func (c *rollout) stop(m *member) {
	c.T.Helper()
	c.logf("stopping %s", m.Name)
	grace := electionTimeout
	if *bounds && !m.MayExit.Load() {
		grace = *stepMax
	}
	if err := m.Stop(grace); !errors.Is(err, procs.ErrKilled) {
		must(c.T, err)
	}
	if c.runsEtcd[m] {
		c.runsEtcd[m] = false
		c.etcdProcesses.Add(-1)
	}
}

// restart replaces a member's program in place, and waits until the member is healthy.
func (c *rollout) restart(m *member, name string, flags ...string) {
	c.T.Helper()
	c.stop(m)
	c.start(m, name, flags...)
	c.AwaitServing(m)
}

func logCount(m *member, text string) int { return strings.Count(m.Logged(), text) }

func (c *rollout) addReader() {
	client := c.Members[0].Etcd()
	done := func(_ any, err error) error { // a retried request may have been applied
		if errors.Is(err, rpctypes.ErrUserAlreadyExist) ||
			errors.Is(err, rpctypes.ErrRoleAlreadyExist) {
			return nil
		}
		return err
	}
	c.Until("the user reader exists", func(ctx context.Context) error {
		return errors.Join(
			done(client.UserAdd(ctx, "reader", password)), done(client.RoleAdd(ctx, "reader")),
			done(client.RoleGrantPermission(ctx, "reader", "a", "b",
				clientv3.PermissionType(clientv3.PermRead))),
			done(client.UserGrantRole(ctx, "reader", "reader")))
	})
}
