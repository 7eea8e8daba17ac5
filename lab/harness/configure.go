package harness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
)

// This file has the part of a Cluster that needs no test, which the benchmarks and kvorum-lab use.

// Configure configures the members m1, m2 and so on in dir, without starting them. It requires
// Config.Program. The cluster has no T, so call only the methods that need none, and KillAll at the
// end.
func Configure(ctx context.Context, dir string, cfg Config) (*Cluster, error) {
	dir, err := filepath.Abs(dir) // the members run in it
	if err = errors.Join(err, os.MkdirAll(dir, 0o700)); err != nil {
		return nil, err
	}
	if cfg.Args == nil {
		cfg.Args = (*Member).EtcdArgs
	}
	cfg.Poll = cmp.Or(cfg.Poll, DefaultPoll)
	c := &Cluster{Config: cfg, Dir: dir}
	c.Ctx, c.abort = context.WithCancelCause(ctx)
	if cfg.Security != Plaintext {
		c.secure()
	}
	for range cfg.Size {
		m, err := c.addMember()
		if err != nil {
			return nil, err
		}
		c.Members = append(c.Members, m)
	}
	for _, m := range c.Members {
		m.Initial = slices.Clone(c.Members)
	}
	return c, nil
}

func (c *Cluster) addMember() (*Member, error) {
	i := len(c.Created)
	name := fmt.Sprint("m", i+1)
	m := &Member{Cluster: c, Program: slices.Clone(c.Program), Flags: slices.Clone(c.Flags),
		host: i}
	m.Member = &procs.Member{
		Name: name, Dir: filepath.Join(c.Dir, name+".data"), Log: filepath.Join(c.Dir, name+".log"),
		Env: slices.Clone(c.Env), Died: func(err error) {
			if !m.MayExit.Load() {
				c.abort(fmt.Errorf("%s %w: %v: %s", m.Name, errExited, err, m.LastLine()))
			}
		},
	}
	m.MayExit.Store(c.MayExit)
	if c.Network != nil {
		m.Client, m.Peer = c.Network.Address(i)+":2379", c.Network.Address(i)+":2380"
		m.Dial = c.Network.Dial
	} else {
		free, err := procs.FreePorts(2)
		if err != nil {
			return nil, err
		}
		m.Client, m.Peer = free[0], free[1]
	}
	if c.SeparateHosts {
		host := strings.NewReplacer("127.0.0.1:", fmt.Sprint("127.0.0.", i+1, ":"))
		m.Client, m.Peer = host.Replace(m.Client), host.Replace(m.Peer)
	}
	c.Created = append(c.Created, m)
	return m, nil
}

// ConfigureJoiner is NewJoiner without a test.
func (c *Cluster) ConfigureJoiner(others ...*Member) (*Member, error) {
	m, err := c.addMember()
	if err != nil {
		return nil, err
	}
	m.Initial = append(slices.Clone(others), m)
	m.Flags = append(m.Flags, "--initial-cluster-state=existing")
	return m, nil
}

// Launch starts all members, and waits until they log that they are ready.
func (c *Cluster) Launch(ctx context.Context) error {
	for _, m := range c.Members {
		if err := m.Start(); err != nil {
			return err
		}
	}
	return c.Ready(ctx)
}

// Ready waits until all members have logged that they are ready.
func (c *Cluster) Ready(ctx context.Context) error {
	ctx, cancel := within(ctx, c.Poll.Timeout)
	defer cancel()
	for _, m := range c.Members {
		if err := m.Ready(ctx); err != nil {
			return err
		}
	}
	return nil
}

// KillAll kills every process of the cluster, including those of former members.
func (c *Cluster) KillAll() {
	for _, m := range c.Created {
		_ = m.Kill() // the process may already have exited
	}
}

// Usage returns the total usage of the members, which must be running.
func (c *Cluster) Usage() (sum procs.Usage, err error) {
	for _, m := range c.Members {
		u, failure := m.Usage()
		sum, err = sum.Add(u), errors.Join(err, failure)
	}
	return sum, err
}
