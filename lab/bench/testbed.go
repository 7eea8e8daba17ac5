package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/faults"
	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/load/rpc"
)

// conditions describes the environment of a cluster.
type conditions struct {
	// tls requires mutual TLS from clients and peers.
	tls bool
	// rtt is added to each round trip between members, and sync to each sync of a member's disk.
	rtt, sync time.Duration
	// oneMember starts a single member instead of three.
	oneMember bool
	// separateHosts gives each member its own loopback address, as logical clusters require.
	separateHosts bool
}

// testbed is a running cluster under given conditions.
type testbed struct {
	*harness.Cluster
	dir string
	// dial connects to a member. With a network delay, nothing else can reach the members.
	dial    rpc.DialFunc
	network *faults.Switch // nil without a network delay
	disks   []*faults.Disk
}

// start starts a fresh cluster and waits until it is ready. The caller must stop it.
func (s *session) start(ctx context.Context, sub subject, c conditions) (*testbed, error) {
	dir, err := os.MkdirTemp(s.dir, sub.name+"-")
	if err != nil {
		return nil, err
	}
	b := &testbed{dir: dir, dial: rpc.From(nil)}
	if err := b.launch(ctx, sub, c); err != nil {
		b.stop()
		return nil, fmt.Errorf("failed to start %s: %w", sub.name, err)
	}
	return b, nil
}

// testbeds holds a cluster for each system, by name. Only one is under load at a time.
type testbeds map[string]*testbed

// startAll starts a cluster of each system. The caller must stop them.
func (s *session) startAll(ctx context.Context, all []subject, c conditions) (testbeds, error) {
	beds := testbeds{}
	for _, sub := range all {
		b, err := s.start(ctx, sub, c)
		if err != nil {
			beds.stop()
			return nil, err
		}
		beds[sub.name] = b
	}
	return beds, nil
}

// startForKubernetes starts clusters with mTLS and a large quota. The caller must stop them.
func (s *session) startForKubernetes(ctx context.Context) (testbeds, error) {
	var all []subject
	for _, sub := range s.subjects {
		all = append(all, withQuota(sub, mixQuotaBytes))
	}
	return s.startAll(ctx, all, conditions{tls: true})
}

func (beds testbeds) stop() {
	for _, b := range beds {
		b.stop()
	}
}

func (b *testbed) launch(ctx context.Context, sub subject, c conditions) (err error) {
	cfg := sub.system
	cfg.Size, cfg.SeparateHosts = members, c.separateHosts
	if c.oneMember {
		cfg.Size = 1
	}
	if c.tls {
		cfg.Security = harness.MutualTLS
	}
	if c.rtt > 0 {
		if b.network, err = faults.NewSwitch(cfg.Size, 0); err != nil {
			return err
		}
		b.network.Set(faults.LinkFaults{DelayLeast: c.rtt / 2, DelayMost: c.rtt / 2})
		cfg.Network, b.dial = b.network, b.network.Dial
	}
	if b.Cluster, err = harness.Configure(ctx, b.dir, cfg); err != nil {
		return err
	}
	for _, m := range b.Members {
		if c.sync > 0 {
			if err := b.slowSyncs(m.Dir, c.sync); err != nil {
				return err
			}
		}
	}
	return b.Launch(ctx)
}

// slowSyncs mounts a disk at dir whose syncs take longer.
func (b *testbed) slowSyncs(dir string, added time.Duration) error {
	below := dir + ".below"
	if err := errors.Join(os.Mkdir(dir, 0o700), os.Mkdir(below, 0o700)); err != nil {
		return err
	}
	disk, err := faults.MountDisk(below, dir)
	if err != nil {
		return err
	}
	disk.Set(faults.DiskFaults{SlowSync: added})
	b.disks = append(b.disks, disk)
	return nil
}

// stop kills the cluster and deletes its data.
func (b *testbed) stop() {
	if b.Cluster != nil {
		b.KillAll()
	}
	for _, disk := range b.disks {
		_ = disk.Close() // A remaining mount fails the removal of the session's directory.
	}
	if b.network != nil {
		b.network.Close()
	}
	_ = os.RemoveAll(b.dir) // The session's directory is removed at the end in any case.
}

// dialOptions returns the options that the function dial needs for this cluster.
func (b *testbed) dialOptions() []grpc.DialOption {
	options := []grpc.DialOption{grpc.WithContextDialer(b.dial)}
	if b.TLS != nil {
		options = append(options, grpc.WithTransportCredentials(credentials.NewTLS(b.TLS)))
	}
	return options
}

// leaderFirst returns the client addresses, starting with the leader's.
func (b *testbed) leaderFirst(ctx context.Context) ([]string, error) {
	leader, err := b.findLeader(ctx)
	return slices.Concat(b.Addresses()[leader:], b.Addresses()[:leader]), err
}

// fill writes each of count keys once.
func (b *testbed) fill(ctx context.Context, clients, count, size int) error {
	g, err := b.newGenerator(ctx, b.Addresses(), members)
	if err != nil {
		return err
	}
	defer g.close()
	_, err = g.closedLoop(ctx, clients, count, putRequests(objectKeys(count), size))
	if err != nil {
		return fmt.Errorf("failed to write %d keys: %w", count, err)
	}
	return nil
}

// awaitIdle waits for the work that a run has left behind, such as a lagging member's, so that it
// takes no CPU time from the next run. After quietMax, that run starts anyway.
func (b *testbed) awaitIdle(ctx context.Context) error {
	const window, idleCPU = 100 * time.Millisecond, 30 * time.Millisecond
	const quietMax = 15 * time.Second
	var before time.Duration
	for range quietMax / window {
		u, err := b.Usage()
		if err != nil || u.CPU-before <= idleCPU {
			return err
		}
		before = u.CPU
		wait.For(ctx, window)
	}
	return nil
}
