package fault

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/lab/faults"
	"github.com/kvorum/kvorum/lab/harness"
)

var sizeFlag = flag.Int("failover-members", members, "number of members in TestFailover")

// patientElection is the election timeout of TestFailover. It keeps a slow machine from causing
// elections.
const patientElection = 3 * time.Second

// TestFailover runs each member behind a TCP proxy. Restarting the proxies must not cause an
// election. Killing the leader must not fail any request at the survivors, although the requests
// require a leader.
func TestFailover(t *testing.T) {
	if *subjectFlag != "kvorum" {
		t.Skip("SKIPPED: etcd has no fast failover")
	}
	b, proxies := startBehindProxies(t, *sizeFlag)
	ctx, cancel := context.WithTimeout(t.Context(), phaseMax+time.Duration(*killsFlag)*phaseMax/10)
	defer cancel()
	must(t, b.restartProxies(ctx, proxies))
	figures := newTable(fmt.Sprintf("leader of %d members killed behind a proxy", b.Size))
	for i := range *killsFlag {
		if err := b.killLeaderUnderLoad(ctx, figures); err != nil {
			t.Fatalf("kill %d: %v", i+1, err)
		}
	}
	t.Log(figures)
	figures.bound(t, rowLeader, 99, fastFailoverMax)
}

func startBehindProxies(t *testing.T, size int) (*trial, []*peerProxy) {
	t.Helper()
	b := newTrial(t, harness.Config{
		Size:  size,
		Flags: []string{fmt.Sprint("--election-timeout=", patientElection.Milliseconds())},
	})
	var proxies []*peerProxy
	for _, m := range b.Members {
		m.AdvertisedPeer = harness.Ports(t, 1)[0]
		p := &peerProxy{address: m.AdvertisedPeer, backend: m.Peer}
		must(t, p.start())
		t.Cleanup(func() { p.Close() })
		proxies = append(proxies, p)
	}
	b.StartReady(b.Members...)
	return b, proxies
}

// restartProxies restarts each proxy in turn and then all at once. The term must not change.
func (b *trial) restartProxies(ctx context.Context, all []*peerProxy) error {
	const downtime = 100 * time.Millisecond
	_, before, err := b.agreedLeader(ctx)
	if err != nil {
		return err
	}
	for _, restarted := range append(slices.Collect(slices.Chunk(all, 1)), all) {
		for _, p := range restarted {
			p.Close()
		}
		err := pause(ctx, downtime)
		for _, p := range restarted {
			err = errors.Join(err, p.start())
		}
		if err = errors.Join(err, b.awaitConnections(ctx, all)); err != nil {
			return err
		}
	}
	_, after, err := b.agreedLeader(ctx)
	if err == nil && after != before {
		err = fmt.Errorf("restarting the proxies raised the term from %d to %d", before, after)
	}
	return err
}

// awaitConnections waits until every proxy carries a connection from each of the other members.
func (b *trial) awaitConnections(ctx context.Context, all []*peerProxy) error {
	incomplete := func(p *peerProxy) bool { return p.Connections() < b.Size-1 }
	for slices.ContainsFunc(all, incomplete) {
		if err := pause(ctx, leaderPoll); err != nil {
			return fmt.Errorf("waiting for the members to reconnect: %w", err)
		}
	}
	return nil
}

// killLeaderUnderLoad kills the leader while requests of every kind are in flight at the survivors.
func (b *trial) killLeaderUnderLoad(ctx context.Context, figures *table) error {
	leader, term, err := b.agreedLeader(ctx)
	if err != nil {
		return err
	}
	ctx, fail := context.WithCancelCause(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer fail(nil)
	survivors := cycle{victims: []int{leader}}.survivors(b.Size)
	var terms []*atomic.Uint64 // the term of each request loop's latest response
	for _, m := range survivors {
		requests, err := b.requestsAt(clientv3.WithRequireLeader(ctx), m)
		if err != nil {
			return fmt.Errorf("m%d: %w", m+1, err)
		}
		for name, request := range requests {
			latest := new(atomic.Uint64)
			terms = append(terms, latest)
			running.Go(func() {
				for ctx.Err() == nil {
					header, err := request()
					if err != nil {
						fail(fmt.Errorf("%s at m%d failed: %w", name, m+1, err))
					}
					latest.Store(header.GetRaftTerm())
				}
			})
		}
	}
	awaitTerm := func(want uint64) error {
		for slices.ContainsFunc(terms, func(t *atomic.Uint64) bool { return t.Load() < want }) {
			if pause(ctx, leaderPoll) != nil {
				break
			}
		}
		return context.Cause(ctx)
	}
	if err := awaitTerm(term); err != nil {
		return err
	}
	killed, victim := time.Now(), b.Members[leader]
	if err := victim.Kill(); err != nil {
		return err
	}
	named, err := b.newLeader(ctx, survivors, term)
	if err := errors.Join(err, awaitTerm(term+1), victim.Start(), victim.Ready(ctx)); err != nil {
		return err
	}
	figures.add(rowLeader, named.Sub(killed))
	return context.Cause(ctx)
}

// request sends a request, or receives from a stream, and returns the response header.
type request func() (*pb.ResponseHeader, error)

// requestsAt returns a put, a linearizable get, a keep-alive and a watch on one member. The key has
// the shortest possible lease, which must not expire.
func (b *trial) requestsAt(ctx context.Context, member int) (map[string]request, error) {
	kv, leases := b.kv(member), pb.NewLeaseClient(b.conns[member])
	key := fmt.Append(nil, "m", member)
	lease, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 1})
	if err != nil {
		return nil, err
	}
	keepAlives, err := leases.LeaseKeepAlive(ctx)
	if err != nil {
		return nil, err
	}
	watch, err := pb.NewWatchClient(b.conns[member]).Watch(ctx)
	if err != nil {
		return nil, err
	}
	err = watch.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
		CreateRequest: &pb.WatchCreateRequest{Key: key},
	}})
	return map[string]request{
		"put": func() (*pb.ResponseHeader, error) {
			resp, err := kv.Put(ctx, &pb.PutRequest{Key: key, Lease: lease.ID})
			return resp.GetHeader(), err
		},
		"get": func() (*pb.ResponseHeader, error) {
			resp, err := kv.Range(ctx, &pb.RangeRequest{Key: key})
			return resp.GetHeader(), err
		},
		"keep-alive": func() (*pb.ResponseHeader, error) {
			_ = keepAlives.Send(&pb.LeaseKeepAliveRequest{ID: lease.ID}) // Recv reports the error
			resp, err := keepAlives.Recv()
			if err == nil && resp.TTL == 0 {
				err = errors.New("the lease has expired")
			}
			return resp.GetHeader(), err
		},
		"watch": func() (*pb.ResponseHeader, error) {
			resp, err := watch.Recv()
			if resp.GetCanceled() {
				err = fmt.Errorf("canceled: %s", resp.CancelReason)
			}
			return resp.GetHeader(), err
		},
	}, err
}

// peerProxy is a proxy for a member's peer address that can be restarted.
type peerProxy struct {
	*faults.Proxy
	address, backend string
}

func (p *peerProxy) start() error {
	started, err := faults.NewProxy(p.address, p.backend)
	if err == nil {
		p.Proxy = started
	}
	return err
}
