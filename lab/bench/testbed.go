package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/lab/bench/delay"
)

// conditions describes the environment of a cluster.
type conditions struct {
	// tls requires mutual TLS from clients and peers.
	tls bool
	// rtt is added to each round trip between members, and sync to each fsync and fdatasync.
	rtt, sync time.Duration
	// oneMember starts a single member instead of three.
	oneMember bool
}

// testbed is a running cluster under given conditions.
type testbed struct {
	*procs.Cluster
	certs certs
	delay *delay.Process // nil without delays
	dir   string
}

// start starts a fresh cluster and waits until it is ready. The caller must stop it.
func (s *session) start(ctx context.Context, sub subject, c conditions) (*testbed, error) {
	dir, err := os.MkdirTemp(s.dir, sub.system.Name+"-")
	if err != nil {
		return nil, err
	}
	b := &testbed{dir: dir}
	if err = b.launch(sub.system, c); err == nil {
		err = b.Ready(ctx)
	}
	if err != nil {
		b.stop()
		return nil, fmt.Errorf("failed to start %s: %w", sub.name, err)
	}
	return b, nil
}

// testbeds holds a cluster for each system, by name. Only one is under load at a time.
type testbeds map[string]*testbed

// startForKubernetes starts clusters with mTLS and a large quota. The caller must stop them.
func (s *session) startForKubernetes(ctx context.Context, subjects []subject) (testbeds, error) {
	beds := testbeds{}
	for _, sub := range subjects {
		b, err := s.start(ctx, withQuota(sub, mixQuotaBytes), conditions{tls: true})
		if err != nil {
			beds.stop()
			return nil, err
		}
		beds[sub.name] = b
	}
	return beds, nil
}

func (beds testbeds) stop() {
	for _, b := range beds {
		b.stop()
	}
}

func (b *testbed) launch(system procs.System, c conditions) (err error) {
	if c.tls {
		if b.certs, err = newCerts(b.dir); err != nil {
			return fmt.Errorf("failed to create certificates: %w", err)
		}
	}
	size := members
	if c.oneMember {
		size = 1
	}
	b.Cluster, err = procs.New(procs.Config{System: system, Size: size, Dir: b.dir})
	if err != nil {
		return err
	}
	routes, err := b.configure(c)
	if err != nil {
		return err
	}
	startMembers := func() {
		for _, m := range b.Members {
			err = errors.Join(err, m.Start())
		}
	}
	if c.rtt == 0 && c.sync == 0 {
		startMembers()
		return err
	}
	b.delay, err = delay.Start(delay.Config{Routes: routes, OneWay: c.rtt / 2, Sync: c.sync})
	if err == nil {
		b.delay.Launch(startMembers)
	}
	return err
}

// configure adapts the members' flags to the conditions. With a network delay, each member
// advertises a proxy in place of its peer address; configure returns the routes of these proxies.
func (b *testbed) configure(c conditions) (map[netip.AddrPort]netip.AddrPort, error) {
	routes := map[netip.AddrPort]netip.AddrPort{}
	var proxied []string
	if c.rtt > 0 {
		proxies, err := procs.FreePorts(len(b.Members))
		if err != nil {
			return nil, err
		}
		for i, m := range b.Members {
			routes[netip.MustParseAddrPort(proxies[i])] = netip.MustParseAddrPort(m.Peer)
			proxied = append(proxied, m.Peer, proxies[i])
		}
	}
	advertise := strings.NewReplacer(proxied...)
	for _, m := range b.Members {
		for i, flag := range m.Command {
			if strings.HasPrefix(flag, "--initial-") {
				flag = advertise.Replace(flag)
			}
			if c.tls {
				flag = strings.ReplaceAll(flag, "=http://", "=https://")
			}
			m.Command[i] = flag
		}
		m.Command = append(m.Command, b.certs.serverFlags()...)
	}
	return routes, nil
}

// stop kills the cluster and deletes its data.
func (b *testbed) stop() {
	if b.Cluster != nil {
		b.Kill()
	}
	if b.delay != nil {
		b.delay.Stop()
	}
	_ = os.RemoveAll(b.dir) // The session's directory is removed at the end in any case.
}

// leaderFirst returns the client addresses, starting with the leader's.
func (b *testbed) leaderFirst(ctx context.Context) ([]string, error) {
	leader, err := findLeader(ctx, b.Endpoints(), b.certs.dialOptions()...)
	return rotate(b.Endpoints(), leader), err
}

// fill writes each of count keys once.
func (b *testbed) fill(ctx context.Context, clients, count, size int) error {
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()
	g, err := newGenerator(ctx, b.Endpoints(), members, b.certs.config)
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

// delayStats returns the work of the delay process since the previous call.
func (b *testbed) delayStats() (delay.Stats, error) {
	if b.delay == nil {
		return delay.Stats{}, nil
	}
	return b.delay.Stats()
}
