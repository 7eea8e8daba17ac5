package kubeload

import (
	"errors"
	"net"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/kvorum/kvorum"
	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/hammer"
)

// newCluster returns a cluster of one node and one pod, stored in a new member.
func newCluster(t *testing.T) (*Cluster, *client.Client) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	m, err := kvorum.Open(kvorum.Config{DataDir: t.TempDir(), ClientListeners: []net.Listener{l}})
	must(t, err)
	t.Cleanup(func() { _ = m.Close() })
	conn, err := client.Open(client.Config{Endpoints: []string{l.Addr().String()}})
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	member, err := client.Dial(l.Addr().String(), client.Config{})
	must(t, err)
	t.Cleanup(func() { _ = member.Close() })
	cfg := Config{Prefix: "test/", PodsPerNode: 1, Lists: []string{ListRange}, Timeout: time.Minute}
	c := New(cfg, slices.Repeat([]*client.Client{conn}, Connections), []*grpc.ClientConn{member})
	must(t, c.Grow(t.Context(), 1, func(int, int) {}))
	return c, conn
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestOneAPIServerCompactsPerRound(t *testing.T) {
	c, conn := newCluster(t)
	must(t, c.Start(t.Context()))
	defer c.Stop()
	for round := range APIServers {
		for i := range APIServers {
			compacted, err := c.servers[(round+i)%APIServers].compact(t.Context(), []byte("key"))
			if err != nil || compacted != (i == 0) {
				t.Fatalf("round %d, attempt %d: compacted is %v (%v)", round, i, compacted, err)
			}
		}
	}
	_, err := conn.Range(t.Context(), &pb.RangeRequest{Key: []byte("a"), Revision: 2})
	if !isEtcdError(err, rpctypes.ErrGRPCCompacted) {
		t.Errorf("reading an old revision returned %v", err)
	}
}

func TestWriteRecoversFromUnknownOutcome(t *testing.T) {
	c, conn := newCluster(t)
	w := c.Client(0).(*worker)
	_, err := conn.Put(t.Context(), &pb.PutRequest{Key: c.appendKey(nil, leases, 0, 0)})
	must(t, err)
	must(t, w.update(t.Context(), leases))
	resp, err := conn.Range(t.Context(), &pb.RangeRequest{Key: w.key})
	if must(t, err); resp.Kvs[0].Version != 3 || len(resp.Kvs[0].Value) != leaseBytes {
		t.Errorf("the lease was not rewritten: %v", resp.Kvs[0])
	}
}

func TestEventsShareLeases(t *testing.T) {
	c, _ := newCluster(t)
	s := c.servers[0]
	s.granted, s.grantedAt, s.attached = []int64{7}, time.Now().Add(time.Hour), eventsPerLease-1
	for _, shared := range []bool{true, false} {
		if id, err := s.eventLease(t.Context()); err != nil || (id == 7) != shared {
			t.Fatalf("got lease %d and error %v; want shared to be %v", id, err, shared)
		}
	}
	must(t, c.Clean(t.Context())) // lease 7 does not exist, as if it had expired
}

func TestMissingEventsAreReported(t *testing.T) {
	c, _ := newCluster(t)
	must(t, c.Start(t.Context()))
	c.acknowledged[nodes].Add(1)
	c.Timeout = time.Millisecond
	if r := c.Stop(); r.MissingEvents != APIServers {
		t.Errorf("%d events are missing, want %d", r.MissingEvents, APIServers)
	}
}

func TestWritesRequireAdmission(t *testing.T) {
	c, _ := newCluster(t)
	c.Admit = func(int64) bool { return false }
	for _, err := range []error{
		c.Client(0).(*worker).update(t.Context(), nodes), c.Grow(t.Context(), 2, func(int, int) {}),
	} {
		if !errors.Is(err, hammer.ErrStop) {
			t.Errorf("got %v, want ErrStop", err)
		}
	}
}
