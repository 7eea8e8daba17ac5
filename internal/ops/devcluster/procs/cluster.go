package procs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// Default timeouts.
const (
	// DefaultReadyTimeout limits the wait for a whole cluster to become ready.
	DefaultReadyTimeout = 60 * time.Second
	// DefaultStopGrace is how long a member may take to exit after SIGTERM.
	DefaultStopGrace = 10 * time.Second
)

// Config describes a cluster to start.
type Config struct {
	// System is the server program.
	System System
	// Size is the number of members, at least 1.
	Size int
	// Dir holds the data directories and logs. It is created if it does not exist.
	Dir string
	// Addresses lists the client address and the peer address of each member, as host:port. If it
	// is empty, free ports from the test range are used.
	Addresses []string
}

func (c *Config) validate() error {
	if len(c.System.Command) == 0 || c.Size < 1 || c.Dir == "" {
		return errors.New("a system, a size of at least 1 and a directory are required")
	}
	if len(c.Addresses) == 0 {
		addrs, err := FreePorts(2 * c.Size)
		if err != nil {
			return fmt.Errorf("failed to configure the cluster: %w", err)
		}
		c.Addresses = addrs
	}
	if len(c.Addresses) != 2*c.Size {
		return fmt.Errorf("got %d addresses for %d members, expected %d", len(c.Addresses), c.Size,
			2*c.Size)
	}
	return nil
}

// Cluster is a set of members of one system that were configured together.
type Cluster struct {
	// System is the program that the members run.
	System System
	// Members lists all members in name order, starting with m1, including killed ones.
	Members []*Member

	dir, token string
}

// New configures a cluster without starting it.
func New(cfg Config) (*Cluster, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	dir, err := filepath.Abs(cfg.Dir)
	if err != nil {
		return nil, fmt.Errorf("failed to configure the cluster: %w", err)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("failed to configure the cluster: %w", err)
	}
	c := &Cluster{System: cfg.System, dir: dir, token: cfg.System.Name}
	for i := range cfg.Size {
		c.newMember(cfg.Addresses[2*i : 2*i+2])
	}
	initial := peersFlag(c.Members)
	for _, m := range c.Members {
		m.Command = c.command(cfg.System.flags(m, initial, c.token, "new"))
	}
	return c, nil
}

// newMember appends a member that has no command line yet.
func (c *Cluster) newMember(addresses []string) *Member {
	name := fmt.Sprintf("m%d", len(c.Members)+1)
	m := &Member{
		Name:   name,
		Client: addresses[0],
		Peer:   addresses[1],
		Dir:    filepath.Join(c.dir, name+".data"),
		Log:    filepath.Join(c.dir, name+".log"),
	}
	c.Members = append(c.Members, m)
	return m
}

// command returns a member's command line with the given flags.
func (c *Cluster) command(flags []string) []string {
	return append([]string{c.System.Command[0]}, flags...)
}

// Add configures a member that will join the given members, using free ports from the test range.
// It neither starts the member nor adds it to the cluster's membership.
func (c *Cluster) Add(others []*Member) (*Member, error) {
	addrs, err := FreePorts(2)
	if err != nil {
		return nil, fmt.Errorf("failed to configure the cluster: %w", err)
	}
	m := c.newMember(addrs)
	initial := peersFlag(append(slices.Clone(others), m))
	m.Command = c.command(c.System.flags(m, initial, c.token, "existing"))
	return m, nil
}

// Start configures a cluster, starts all members and waits until they are ready. On failure, no
// process is left running.
func Start(ctx context.Context, cfg Config) (*Cluster, error) {
	c, err := New(cfg)
	if err != nil {
		return nil, err
	}
	for _, m := range c.Members {
		if err := m.Start(); err != nil {
			c.Kill()
			return nil, err
		}
	}
	if err := c.Ready(ctx); err != nil {
		c.Kill()
		return nil, fmt.Errorf("failed to start %s: %w", cfg.System.Name, err)
	}
	return c, nil
}

// Ready waits up to DefaultReadyTimeout until every member has logged that it is ready.
func (c *Cluster) Ready(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, DefaultReadyTimeout)
	defer cancel()
	for _, m := range c.Members {
		if err := m.Ready(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Endpoints returns the client addresses, host:port, in member order.
func (c *Cluster) Endpoints() []string {
	out := make([]string, 0, len(c.Members))
	for _, m := range c.Members {
		out = append(out, m.Client)
	}
	return out
}

// Kill sends SIGKILL to all members. It is safe to call at any time as the final cleanup.
func (c *Cluster) Kill() {
	for _, m := range c.Members {
		_ = m.Kill() // the process may already have exited
	}
}
