package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"

	"github.com/kvorum/kvorum/hammer"
)

// Parameters of the fairness benchmark.
const (
	fairnessName = "fairness"
	// fairnessPhase is the length of the quiet phase and of the flood. --quick halves it.
	fairnessPhase = 10 * time.Second
	// The victim alternates puts and gets at one follower, and renews its leases there.
	victimRate, victimLeases, victimTTL = 200, 1000, 5
	renewalRate                         = 3 * victimLeases / victimTTL
	// The flooder has closed-loop clients at all members. Each range returns all floodKeys keys.
	floodWriters, floodReaders, floodConns = 1000, 32, 4 * members
	floodKeys, floodValueSize              = 1000, 1024
)

// fairnessResult is the outcome for one system.
type fairnessResult struct {
	quiet, flooded  time.Duration // the victim's p99
	expired, served float64       // leases, and the flooder's requests per second
}

// measureFairness measures one user's latency and leases while another user floods the cluster. The
// measurement includes the start of the flood.
func measureFairness(ctx context.Context, s *session) error {
	const condition = "one user at 200 requests/s while another floods writes and large ranges"
	lines := []line{
		{Metric: "p99 before the flood, ms", Format: "%.2f"},
		{Metric: "p99 during the flood, ms", Format: "%.2f", AtMost: 0.1},
		{
			Metric: "expired leases of 1,000 with a 5 s TTL", Format: "%.0f", AtMost: 0.5,
			Absolute: true,
		},
		{Metric: "flooder's requests/s", Format: "%.0f", AtLeast: 1},
	}
	for i := range lines {
		lines[i].Condition = condition
	}
	return s.compare(ctx, lines, func(sub subject) ([]float64, error) {
		s.progress.step("%s: measuring one user, then adding a flood", sub.name)
		r, err := s.flood(ctx, sub)
		return []float64{millis(r.quiet), millis(r.flooded), r.expired, r.served}, err
	})
}

func (s *session) flood(ctx context.Context, sub subject) (r fairnessResult, err error) {
	phase := fairnessPhase
	if s.quick {
		phase /= 2
	}
	b, err := s.start(ctx, sub, conditions{})
	if err != nil {
		return r, err
	}
	defer b.stop()
	endpoints, err := b.leaderFirst(ctx)
	if err == nil {
		err = b.fill(ctx, fillClients, floodKeys, floodValueSize)
	}
	if err != nil {
		return r, err
	}
	tokens, err := addTenants(ctx, endpoints[0], "victim", "flooder")
	if err != nil {
		return r, err
	}
	victim, err := b.generatorAs(ctx, tokens["victim"], endpoints[1:2], 1)
	if err != nil {
		return r, err
	}
	defer victim.close()
	renewer, err := b.generatorAs(ctx, tokens["victim"], endpoints[1:2], 1)
	if err != nil {
		return r, err
	}
	defer renewer.close()
	flooder, err := b.generatorAs(ctx, tokens["flooder"], endpoints, floodConns)
	if err != nil {
		return r, err
	}
	defer flooder.close()

	if _, err := renewer.closedLoop(ctx, fillClients, victimLeases, shortGrants); err != nil {
		return r, fmt.Errorf("failed to grant leases: %w", err)
	}
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	running.Go(func() { // A failed renewal shows as an expired lease.
		_, _ = renewer.sending(keepAliveRequests(1, victimLeases)).run(ctx,
			openLoop(renewalRate, 3*phase+drainMax))
	})
	if r.quiet, err = victimTail(ctx, victim, phase); err != nil {
		return r, err
	}
	if r.flooded, r.served, err = victimTailInFlood(ctx, victim, flooder, phase); err != nil {
		return r, err
	}
	left, err := countLeases(ctx, endpoints[0], tokens["victim"])
	r.expired = float64(victimLeases - left)
	return r, err
}

func shortGrants(n int, buf []byte) request {
	buf = appendNumber(appendNumber(buf, ttlField, victimTTL), grantIDField, 1+n)
	return request{method: pb.Lease_LeaseGrant_FullMethodName, message: buf}
}

// victimTail runs the victim's workload and returns its p99. A failed request counts as drainMax.
func victimTail(ctx context.Context, g generator, duration time.Duration) (time.Duration, error) {
	key := func(int) []byte { return []byte("/victim/key") }
	next := alternating(putRequests(key, valueSize), getRequests(key, 0, false))
	res, err := g.sending(next).run(ctx, openLoop(victimRate, duration))
	if err != nil {
		return 0, err
	}
	_, p99 := percentilesOf(res)
	return p99, nil
}

// victimTailInFlood is victimTail beside closed-loop clients that ignore errors. It also returns
// their successful requests per second, and closes the flooder.
func victimTailInFlood(
	ctx context.Context, victim, flooder generator, duration time.Duration,
) (p99 time.Duration, perSecond float64, err error) {
	writers := flooder.sending(putRequests(objectKeys(floodKeys), floodValueSize))
	readers := flooder.sending(firstKeysRequests(floodKeys))
	flood := workers(func(n int) hammer.ClientFunc {
		if n < floodWriters {
			return writers(n)
		}
		return readers(n)
	})
	var res *hammer.Result
	var floodErr error
	var flooding sync.WaitGroup
	flooding.Go(func() {
		res, floodErr = flood.run(ctx, hammer.Load{
			Clients: floodWriters + floodReaders, Duration: duration, Timeout: driverTimeout,
		})
	})
	p99, err = victimTail(ctx, victim, duration)
	flooder.close() // so that a backlog does not count as served
	flooding.Wait()
	if err := errors.Join(err, floodErr); err != nil {
		return 0, 0, err
	}
	return p99, res.All.Throughput, nil
}

func (b *testbed) generatorAs(
	ctx context.Context, token string, endpoints []string, conns int,
) (generator, error) {
	g, err := b.newGenerator(ctx, endpoints, conns)
	for _, c := range g {
		c.Token = token
	}
	return g, err
}

// addTenants creates users who may read and write all keys, enables authentication, and returns
// their tokens.
func addTenants(ctx context.Context, endpoint string, users ...string) (map[string]string, error) {
	conn, err := dial(endpoint)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()
	rpc := pb.NewAuthClient(conn)
	check := func(_ any, failure error) { err = errors.Join(err, failure) }
	for _, name := range append([]string{"root"}, users...) {
		check(rpc.UserAdd(ctx, &pb.AuthUserAddRequest{Name: name, Password: name}))
		check(rpc.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: name}))
		check(rpc.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{
			Name: name,
			Perm: &authpb.Permission{
				PermType: authpb.Permission_READWRITE, Key: []byte{0}, RangeEnd: []byte{0},
			},
		}))
		check(rpc.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: name, Role: name}))
	}
	check(rpc.AuthEnable(ctx, &pb.AuthEnableRequest{}))
	tokens := map[string]string{}
	for _, name := range users {
		resp, err := rpc.Authenticate(ctx, &pb.AuthenticateRequest{Name: name, Password: name})
		check(resp, err)
		tokens[name] = resp.GetToken()
	}
	if err != nil {
		return nil, fmt.Errorf("failed to create users: %w", err)
	}
	return tokens, nil
}

func countLeases(ctx context.Context, endpoint, token string) (int, error) {
	conn, err := dial(endpoint)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(ctx, "token", token),
		runTimeout)
	defer cancel()
	resp, err := pb.NewLeaseClient(conn).LeaseLeases(ctx, &pb.LeaseLeasesRequest{})
	if err != nil {
		return 0, fmt.Errorf("failed to list leases: %w", err)
	}
	return len(resp.Leases), nil
}
