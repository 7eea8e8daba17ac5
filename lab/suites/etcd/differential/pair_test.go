package differential

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/lab/harness"
)

// stepTimeout bounds one request of a script.
const stepTimeout = 30 * time.Second

// side is one of the two clusters with connections to its members.
type side struct {
	name    string
	cluster *harness.Cluster
	conns   []*grpc.ClientConn // one per member
	client  *clientv3.Client   // connected to all members
}

// pair is the two clusters of a comparison.
type pair struct{ etcd, subject *side }

// newSide configures a cluster, whose token is its name.
func newSide(t testing.TB, name string, program []string, size int, flags ...string) *side {
	t.Helper()
	s := &side{name: name}
	s.cluster = harness.NewCluster(t, harness.Config{
		Size: size, Program: program, SeparateHosts: s.isLogical(),
		Flags:   append([]string{"--initial-cluster-token=" + name}, flags...),
		MayExit: true, // scripts remove members
	})
	return s
}

func (s *side) isLogical() bool { return s.name == "subject" && *subjectFlag == "logical" }

// startSides starts the members of all sides at once, and connects to them.
func startSides(sides ...*side) {
	for _, s := range sides {
		for _, m := range s.cluster.Members {
			harness.Must(s.cluster.T, m.Start())
		}
	}
	for _, s := range sides {
		for _, m := range s.cluster.Members {
			m.AwaitReady()
		}
		if s.isLogical() {
			useLogical(s.cluster)
		}
		for _, m := range s.cluster.Members {
			s.conns = append(s.conns, m.NewConn())
		}
		s.client = harness.Connect(s.cluster.T, clientv3.Config{Endpoints: s.cluster.Addresses()})
	}
}

// useLogical creates a logical cluster on all members, and gives them its client addresses.
func useLogical(c *harness.Cluster) {
	port := harness.Port(c.T)
	_, err := c.Kvorum("cluster", "create", "subject", "--port", port,
		"--replicas", fmt.Sprint(c.Size), "--timeout", stepTimeout.String())
	harness.Must(c.T, err)
	for _, m := range c.Members {
		host, _, _ := strings.Cut(m.Client, ":")
		m.Client = host + ":" + port
	}
}

// ownPair starts size members of etcd and of the subject, all with the given additional flags.
func ownPair(t testing.TB, size int, flags ...string) *pair {
	t.Helper()
	p := &pair{
		newSide(t, "etcd", shared.etcd, size, flags...),
		newSide(t, "subject", shared.subject, size, flags...),
	}
	startSides(p.etcd, p.subject)
	return p
}

// align empties both sides, advances them to the same revision, compacts the history and returns
// that revision.
func (p *pair) align(t *testing.T) (revision int64) {
	t.Helper()
	var top int64
	for _, s := range []*side{p.etcd, p.subject} {
		rev, err := s.empty(t.Context())
		if err != nil {
			t.Fatalf("align both sides: %s: %v", s.name, err)
		}
		top = max(top, rev)
	}
	for _, s := range []*side{p.etcd, p.subject} {
		if err := s.advance(t.Context(), top+2); err != nil {
			t.Fatalf("align both sides: %s: %v", s.name, err)
		}
	}
	return top + 2
}

// empty revokes all leases, deletes all keys and returns the revision.
func (s *side) empty(ctx context.Context) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	if err := s.revokeAll(ctx); err != nil {
		return 0, err
	}
	resp, err := s.kv(0).DeleteRange(ctx, &pb.DeleteRangeRequest{
		Key: []byte{0}, RangeEnd: []byte{0},
	})
	return resp.GetHeader().GetRevision(), err
}

// revokeAll waits for member 0 to catch up and revokes all of its leases.
func (s *side) revokeAll(ctx context.Context) error {
	catchUp(ctx, s.kv(0))
	leases, err := pb.NewLeaseClient(s.conns[0]).LeaseLeases(ctx, &pb.LeaseLeasesRequest{})
	if err != nil {
		return fmt.Errorf("list the leases: %w", err)
	}
	for _, l := range leases.Leases {
		if _, err := s.client.Revoke(ctx, clientv3.LeaseID(l.ID)); err != nil &&
			!errors.Is(err, rpctypes.ErrLeaseNotFound) {
			return fmt.Errorf("revoke a lease: %w", err)
		}
	}
	return nil
}

// advance writes until the revision is target, which must be at least two ahead, and leaves no key
// behind. It waits for every member, because local requests such as a watch return its revision.
func (s *side) advance(ctx context.Context, target int64) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	key := []byte("align")
	resp, err := s.kv(0).Put(ctx, &pb.PutRequest{Key: key})
	if err != nil {
		return err
	}
	missing := target - 1 - resp.Header.Revision
	if missing < 0 {
		return fmt.Errorf("revision %d after a put, want at most %d", resp.Header.Revision,
			target-1)
	}
	if err := s.putMany(ctx, key, missing); err != nil {
		return err
	}
	if _, err := s.kv(0).DeleteRange(ctx, &pb.DeleteRangeRequest{Key: key}); err != nil {
		return err
	}
	if _, err := s.kv(0).Compact(ctx, &pb.CompactionRequest{Revision: target}); err != nil {
		return err
	}
	for member := range s.conns {
		if _, err := s.kv(member).Range(ctx, &pb.RangeRequest{Key: key}); err != nil {
			return fmt.Errorf("wait for member %d: %w", member+1, err)
		}
	}
	return nil
}

// putMany writes one key n times, concurrently.
func (s *side) putMany(ctx context.Context, key []byte, n int64) error {
	const writers = 64
	errs := make([]error, writers)
	var wg sync.WaitGroup
	for w := range int64(writers) {
		wg.Go(func() {
			for i := w; i < n && errs[w] == nil; i += writers {
				_, errs[w] = s.kv(0).Put(ctx, &pb.PutRequest{Key: key})
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// kv returns the KV client of member i, modulo the cluster size.
func (s *side) kv(i int) pb.KVClient { return pb.NewKVClient(s.conns[i%len(s.conns)]) }
