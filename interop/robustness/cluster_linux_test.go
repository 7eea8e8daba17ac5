package robustness

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"github.com/kvorum/kvorum/internal/cli/devcluster/procs"
	"github.com/kvorum/kvorum/internal/util/retry"
	"github.com/kvorum/kvorum/internal/verify/faultlab/disk"
	"github.com/kvorum/kvorum/internal/verify/faultlab/lan"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// stepTimeout limits the wait for a condition, and attemptTimeout one attempt to check it.
	stepTimeout, attemptTimeout = 90 * time.Second, 2 * time.Second
	pollInterval                = 20 * time.Millisecond
)

// commonFlags shorten elections, and allow membership changes directly after a restart.
var commonFlags = []string{
	"--heartbeat-interval=30", "--election-timeout=300", "--strict-reconfig-check=false",
	"--watch-progress-notify-interval=100ms",
}

// setup describes the cluster of a scenario.
type setup struct {
	size    int
	witness bool
	// logical directs the traffic to a logical cluster with three members. size counts machines.
	logical bool
	// archive enables continuous backup, which keeps the entries that all members have discarded.
	archive bool
	// network gives each member a network namespace, and volumes a disk whose power can be cut.
	network, volumes bool
	// from, if set, returns the program that the members run at first, instead of this build.
	from  func(*testing.T) procs.System
	flags []string
}

// cluster is a running cluster. Its methods fail the test if they do not succeed in time.
type cluster struct {
	t *testing.T
	// ctx is canceled when a member exits unexpectedly.
	ctx         context.Context
	abort       context.CancelCauseFunc
	dir, kvorum string
	archive     string // the directory of the continuous backup, or empty
	logical     bool
	processes   *procs.Cluster
	members     []*member
	network     *lan.Switch
	// voters is the initial membership.
	voters []group.MemberID
	// keepDir is set if dir is needed although the test passes.
	keepDir bool
}

// member is a client endpoint, and the process that currently serves it.
type member struct {
	*procs.Member
	endpoint string
	client   *clientv3.Client // its requests are not part of the history, so it never changes keys
	volume   *disk.Volume
	removed  atomic.Bool // the process may exit
}

func startCluster(t *testing.T, s setup, kvorum string) *cluster {
	c := &cluster{t: t, kvorum: kvorum, logical: s.logical}
	c.ctx, c.abort = context.WithCancelCause(t.Context())
	system := procs.Kvorum(kvorum)
	if s.from != nil {
		system = s.from(t)
	}
	c.createDir()
	system.Extra = slices.Concat(commonFlags, s.flags)
	if s.witness {
		location := filepath.Join(c.dir, "witness")
		must(t, os.Mkdir(location, 0o700))
		system.Extra = append(system.Extra, "--witness="+location)
	}
	if s.archive {
		c.archive = filepath.Join(c.dir, "archive")
		system.Extra = append(system.Extra, "--archive="+c.archive)
	}
	cfg := procs.Config{System: system, Size: s.size, Dir: c.dir}
	if s.network {
		c.createNetwork(&cfg)
	}
	if s.logical {
		cfg.Addresses = separateHosts(t, s.size)
	}
	var err error
	c.processes, err = procs.New(cfg)
	must(t, err)
	for _, p := range c.processes.Members {
		m := &member{endpoint: p.Client}
		if s.network { // a Unix socket is reachable from outside the namespace
			m.endpoint = "unix://" + filepath.Join(c.dir, p.Name+".socket")
			p.Command = append(p.Command, "--listen-client-urls="+m.endpoint)
		}
		if s.volumes {
			m.volume = c.mountVolume(p.Dir)
		}
		c.attach(m, p)
		m.client = c.connect(m.endpoint)
		c.members = append(c.members, m)
	}
	t.Cleanup(c.processes.Kill)
	c.start(c.members...)
	if s.logical {
		c.createLogical()
	}
	c.recordVoters()
	if s.witness {
		c.awaitMetric("kvorum_witness_voting 1")
	}
	return c
}

// createDir creates the directory for data and logs, which is kept if the test fails.
func (c *cluster) createDir() {
	var err error
	c.dir, err = os.MkdirTemp("", "kvorum-robustness-")
	must(c.t, err)
	c.t.Cleanup(func() {
		if c.t.Failed() || c.keepDir {
			c.t.Log("data, logs and client reports are kept in", c.dir)
		} else {
			must(c.t, os.RemoveAll(c.dir))
		}
	})
}

func (c *cluster) createNetwork(cfg *procs.Config) {
	var err error
	if c.network, err = lan.NewSwitch(cfg.Size, 0); err != nil {
		c.t.Skipf("SKIPPED: %v", err)
	}
	c.t.Cleanup(c.network.Close)
	for i := range cfg.Size {
		host := c.network.Address(i)
		cfg.Addresses = append(cfg.Addresses, host+":2379", host+":2380")
	}
	cfg.Prefix = func(i int) []string {
		return []string{"ip", "netns", "exec", c.network.Namespace(i)}
	}
}

func (c *cluster) mountVolume(dir string) *disk.Volume {
	v, err := disk.NewVolume(dir, "")
	if err != nil {
		c.t.Skipf("SKIPPED: %v", err)
	}
	c.t.Cleanup(func() { must(c.t, v.Close()) })
	return v
}

// attach makes p the process of m.
func (c *cluster) attach(m *member, p *procs.Member) {
	m.Member = p
	m.removed.Store(false)
	p.Died = func(err error) {
		if !m.removed.Load() {
			c.abort(fmt.Errorf("%s exited: %v: %s", p.Name, err, p.LogTail()))
		}
	}
}

func (c *cluster) connect(endpoint string) *clientv3.Client {
	client, err := clientv3.New(clientv3.Config{
		Endpoints: []string{endpoint}, Logger: zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: pollInterval, MaxDelay: pollInterval},
			MinConnectTimeout: stepTimeout,
		})},
	})
	must(c.t, err)
	c.t.Cleanup(func() { _ = client.Close() })
	return client
}

func (c *cluster) recordVoters() {
	c.until("the members are listed", func(ctx context.Context) error {
		list, err := c.members[0].client.MemberList(ctx)
		if err != nil {
			return err
		}
		c.voters = nil
		for _, m := range list.Members {
			if id := group.MemberID(m.ID); !id.IsWitness() {
				c.voters = append(c.voters, id)
			}
		}
		slices.Sort(c.voters)
		return nil
	})
}

// start starts members, and waits until they serve linearizable reads.
func (c *cluster) start(members ...*member) {
	for _, m := range members {
		must(c.t, m.Start())
	}
	for _, m := range members {
		c.revision(m)
	}
}

// revision returns the current revision, as read through m.
func (c *cluster) revision(m *member) (revision int64) {
	c.t.Helper()
	c.until(m.Name+" serves reads", func(ctx context.Context) error {
		resp, err := m.client.Get(ctx, "health")
		if err == nil {
			revision = resp.Header.Revision
		}
		return err
	})
	return revision
}

// awaitWrites waits until the traffic has created n more revisions, as read through m.
func (c *cluster) awaitWrites(m *member, n int64) {
	c.t.Helper()
	want := c.revision(m) + n
	c.until("the traffic makes progress", func(context.Context) error {
		if got := c.revision(m); got < want {
			return fmt.Errorf("the revision is %d, expected %d", got, want)
		}
		return nil
	})
}

// awaitMetric waits until the metrics of every member contain a line.
func (c *cluster) awaitMetric(line string) {
	c.t.Helper()
	for _, m := range c.members {
		c.until(m.Name+" reports "+line, func(ctx context.Context) error {
			req, err := http.NewRequestWithContext(ctx, http.MethodGet,
				"http://"+m.endpoint+"/metrics", nil)
			if err != nil {
				return err
			}
			resp, err := http.DefaultClient.Do(req)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			text, err := io.ReadAll(resp.Body)
			if err == nil && !strings.Contains(string(text), "\n"+line+"\n") {
				err = errors.New("the metrics have no such line")
			}
			return err
		})
	}
}

// leader returns the member that reports itself as the leader, except for the given ones.
func (c *cluster) leader(except ...*member) (leader *member) {
	c.t.Helper()
	c.until("a member leads", func(ctx context.Context) error {
		for _, m := range c.others(except...) {
			s, err := m.client.Status(ctx, m.endpoint)
			if err == nil && s.Leader == s.Header.MemberId {
				leader = m
				return nil
			}
		}
		return errors.New("no leader")
	})
	return leader
}

// others returns the members except the given ones.
func (c *cluster) others(except ...*member) []*member {
	return slices.DeleteFunc(slices.Clone(c.members), func(m *member) bool {
		return slices.Contains(except, m)
	})
}

func (c *cluster) endpoints() (endpoints []string) {
	for _, m := range c.members {
		endpoints = append(endpoints, m.endpoint)
	}
	return endpoints
}

// until retries check until it succeeds.
func (c *cluster) until(what string, check func(context.Context) error) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.ctx, stepTimeout)
	defer cancel()
	for {
		attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
		err := check(attempt)
		cancel()
		if err == nil {
			return
		}
		if !retry.For(ctx, pollInterval) {
			c.t.Fatalf("failed to wait until %s: %v: %v", what, context.Cause(ctx), err)
		}
	}
}

// execute runs a program in dir, and fails the test if the program fails.
func execute(t *testing.T, dir string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Dir = dir
	if text, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", args, err, text)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
