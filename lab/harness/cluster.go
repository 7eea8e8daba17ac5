package harness

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
)

// DefaultPoll has a timeout that only ends a test that would otherwise hang.
var DefaultPoll = Poll{
	Timeout: 90 * time.Second, Attempt: 3 * time.Second, Interval: 20 * time.Millisecond,
}

var errExited = errors.New("exited unexpectedly")

// Config describes a Cluster. Only Size is required.
type Config struct {
	Size int
	// Program and Flags are copied to each new member. The default Program is "kvorum serve".
	Program, Flags []string
	// Args returns the flags that identify a member. The default is Member.EtcdArgs.
	Args func(*Member) []string
	// Env is added to the environment of members and commands.
	Env      []string
	Security Security
	// SeparateHosts puts the members on 127.0.0.1, 127.0.0.2 and so on, as logical clusters
	// require. Network instead puts each in its own network namespace.
	SeparateHosts bool
	Network       Network
	// MayExit is copied to each new member.
	MayExit bool
	// Poll limits all waits and commands. The default is DefaultPoll.
	Poll Poll
}

// Network is a set of network namespaces, such as faults.Hosts.
type Network interface {
	Address(host int) string
	// Within runs f in a host's namespace. Processes that f starts stay there.
	Within(host int, f func() error) error
	Dial(ctx context.Context, address string) (net.Conn, error)
}

// Cluster is a set of server processes. Methods that return no error end the test if they fail.
// Only the test's goroutine may change its fields.
type Cluster struct {
	Config
	T testing.TB
	// Ctx is canceled when the test ends, or when a member exits unexpectedly.
	Ctx context.Context
	// Dir holds the data directories and logs. It is kept if the test fails or sets KeepDir.
	Dir     string
	KeepDir bool
	// Members is the current membership, which the test maintains after a change. Created also has
	// former members.
	Members, Created []*Member

	// Certificates requires Security.
	Certificates
	// User and Password are the credentials of new clients.
	User, Password string

	abort    context.CancelCauseFunc
	releases []func() error
}

// NewCluster configures the members m1, m2 and so on without starting them. The cleanup kills them,
// and logs the end of their output if the test has failed.
func NewCluster(t testing.TB, cfg Config) *Cluster {
	t.Helper()
	if cfg.Program == nil {
		cfg.Program = []string{Program(t, "kvorum"), "serve"}
	}
	dir, err := os.MkdirTemp("", "kvorum-")
	Must(t, err)
	c, err := Configure(t.Context(), dir, cfg)
	Must(t, err)
	c.T = t
	t.Cleanup(c.close)
	return c
}

// StartCluster starts a new cluster, and waits until every member serves linearizable reads.
func StartCluster(t testing.TB, cfg Config) *Cluster {
	t.Helper()
	c := NewCluster(t, cfg)
	c.Start(c.Members...)
	return c
}

// NewMember configures a member with new addresses and without --initial-cluster. It does not add
// the member to Members.
func (c *Cluster) NewMember() *Member {
	c.T.Helper()
	m, err := c.addMember()
	Must(c.T, err)
	return m
}

// NewJoiner is like NewMember, with the flags that "member add" prints for a cluster of others.
func (c *Cluster) NewJoiner(others ...*Member) *Member {
	c.T.Helper()
	m, err := c.ConfigureJoiner(others...)
	Must(c.T, err)
	return m
}

// Start starts members, and waits until they serve linearizable reads.
func (c *Cluster) Start(members ...*Member) {
	c.T.Helper()
	for _, m := range members {
		Must(c.T, m.Start())
	}
	c.AwaitServing(members...)
}

// StartReady starts members, and waits only until they log that they are ready, as scripts do.
func (c *Cluster) StartReady(members ...*Member) {
	c.T.Helper()
	for _, m := range members {
		Must(c.T, m.Start())
	}
	for _, m := range members {
		m.AwaitReady()
	}
}

// Stop shuts members down gracefully, one at a time.
func (c *Cluster) Stop(members ...*Member) {
	c.T.Helper()
	for _, m := range members {
		Must(c.T, m.Stop(c.Poll.Timeout))
	}
}

// Kill sends SIGKILL to members and waits until they have exited.
func (c *Cluster) Kill(members ...*Member) {
	c.T.Helper()
	for _, m := range members {
		Must(c.T, m.Kill())
	}
}

// Wipe kills members and removes their data directories.
func (c *Cluster) Wipe(members ...*Member) {
	c.T.Helper()
	c.Kill(members...)
	for _, m := range members {
		Must(c.T, os.RemoveAll(m.Dir))
	}
}

// Until repeats an attempt until it succeeds.
func (c *Cluster) Until(what string, attempt func(context.Context) error) {
	c.T.Helper()
	Must(c.T, c.Poll.Until(c.Ctx, what, attempt))
}

// UntilTrue waits for a condition.
func (c *Cluster) UntilTrue(what string, condition func() bool) {
	c.T.Helper()
	Must(c.T, c.Poll.UntilTrue(c.Ctx, what, condition))
}

// AwaitServing waits until each member serves a linearizable read.
func (c *Cluster) AwaitServing(members ...*Member) {
	c.T.Helper()
	for _, m := range members {
		m.Header()
	}
}

// Leader waits until a running member reports itself as the leader.
func (c *Cluster) Leader() (leader *Member) {
	c.T.Helper()
	c.Until("a member is the leader", func(ctx context.Context) error {
		failures := errors.New("no leader")
		for _, m := range c.Members {
			if m.State() != procs.Running {
				continue
			}
			s, err := m.Status(ctx)
			if err == nil && s.Leader == s.Header.MemberId {
				leader = m
				return nil
			}
			failures = errors.Join(failures, err)
		}
		return failures
	})
	return leader
}

// Others returns the members except the given ones.
func (c *Cluster) Others(except ...*Member) []*Member {
	return slices.DeleteFunc(slices.Clone(c.Members), func(m *Member) bool {
		return slices.Contains(except, m)
	})
}

// Endpoints returns the endpoint of each member.
func (c *Cluster) Endpoints() (endpoints []string) {
	for _, m := range c.Members {
		endpoints = append(endpoints, m.Endpoint())
	}
	return endpoints
}

// Addresses returns the client address of each member, as host:port.
func (c *Cluster) Addresses() (addresses []string) {
	for _, m := range c.Members {
		addresses = append(addresses, m.Client)
	}
	return addresses
}

// URL adds the cluster's scheme to host:port.
func (c *Cluster) URL(address string) string {
	if c.TLS != nil {
		return "https://" + address
	}
	return "http://" + address
}

// InitialCluster returns the value of --initial-cluster for the members.
func InitialCluster(members ...*Member) string {
	var parts []string
	for _, m := range members {
		parts = append(parts, m.Name+"="+m.PeerURL())
	}
	return strings.Join(parts, ",")
}

// Release registers a function that runs after the cleanup has killed the members, and before it
// removes Dir. The functions run in reverse order.
func (c *Cluster) Release(f func() error) { c.releases = append(c.releases, f) }

func (c *Cluster) close() {
	if err := context.Cause(c.Ctx); errors.Is(err, errExited) && !c.T.Failed() {
		c.T.Error(err)
	}
	for _, m := range c.Created {
		running := m.Running()
		_ = m.Kill() // the process may already have exited
		if tail := m.LogTail(); c.T.Failed() && tail != "" {
			c.T.Logf("the log of %s (running: %t) ends with:\n%s", m.Name, running, tail)
		}
	}
	for _, release := range slices.Backward(c.releases) {
		if err := release(); err != nil {
			c.T.Error(err)
		}
	}
	if c.T.Failed() || c.KeepDir {
		c.T.Log("data and logs are kept in", c.Dir)
	} else if err := os.RemoveAll(c.Dir); err != nil {
		c.T.Error(err)
	}
}
