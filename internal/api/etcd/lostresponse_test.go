package etcd

import (
	"bytes"
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"github.com/kvorum/kvorum/internal/api/etcd/v3lockpb"
	"github.com/kvorum/kvorum/internal/kv/lockqueue"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// deafConn discards everything that it receives from the first mention of the lock "lost".
type deafConn struct {
	net.Conn
	deaf    atomic.Bool
	granted chan struct{} // closed at that mention
}

func (c *deafConn) Read(b []byte) (int, error) {
	for {
		n, err := c.Conn.Read(b)
		if bytes.Contains(b[:n], []byte("lost/")) && !c.deaf.Swap(true) {
			close(c.granted)
		}
		if err != nil || !c.deaf.Load() {
			return n, err
		}
	}
}

// dialDeaf returns a client of m that never receives the response that grants the lock "lost".
func dialDeaf(t *testing.T, m *Member) (_ *queueFixture, granted <-chan struct{}) {
	g, l := NewServer(m, Options{}), bufconn.Listen(1<<20)
	Register(g, m)
	go func() { _ = g.Serve(l) }()
	t.Cleanup(g.Stop)
	link := &deafConn{granted: make(chan struct{})}
	conn, err := grpc.NewClient("passthrough:memory",
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (_ net.Conn, err error) {
			link.Conn, err = l.DialContext(ctx)
			return link, err
		}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return &queueFixture{LockClient: v3lockpb.NewLockClient(conn)}, link.granted
}

// cleanupSpy reports each cleanup of a member.
type cleanupSpy struct {
	Pipeline
	cleanups chan (<-chan struct{})
}

func (s cleanupSpy) Cleanup(undo func(context.Context) error) <-chan struct{} {
	done := s.Pipeline.Cleanup(undo)
	s.cleanups <- done
	return done
}

// TestCancellationKeepsAGrantedLock cancels a call after its response was lost. Its client may
// hold the lock by then: etcd's concurrency package adopts an existing key without writing it.
func TestCancellationKeepsAGrantedLock(t *testing.T) {
	r := openQueueFixture(t)
	for r.member.Local.FeatureLevel() < level.Max {
		wait.For(t.Context(), time.Millisecond)
	}
	m, lease := MemberOf(r.member), r.grant(t)
	spy := cleanupSpy{m.Requests, make(chan (<-chan struct{}), 2)}
	m.Requests = spy
	find := func(name string) []*mvccpb.KeyValue {
		key := lockqueue.New([]byte(name), lease).Key
		resp, err := m.Keys.Range(t.Context(), &pb.RangeRequest{Key: key})
		if err != nil {
			t.Fatal(err)
		}
		return resp.Kvs
	}
	deaf, granted := dialDeaf(t, m)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	result := deaf.lockLater(ctx, "lost", lease)
	<-granted
	adopted := find("lost")[0]
	cancel()
	if (<-result).err == nil {
		t.Fatal("the response arrived")
	}
	// The member handles the cancellation before a later request on the same connection.
	deaf.lockLater(t.Context(), "later", lease)
	for len(find("later")) == 0 {
		wait.For(t.Context(), time.Millisecond)
	}
	if len(spy.cleanups) > 0 {
		<-<-spy.cleanups
	}
	if !r.exists(t, adopted.Key, adopted.CreateRevision) {
		t.Error("the adopted lock was released")
	}
}

// cancelingKeys cancels a request as soon as its read of the queue has succeeded.
type cancelingKeys struct {
	KeyService
	cancel context.CancelFunc
}

func (k cancelingKeys) Txn(ctx context.Context, req *pb.TxnRequest) (*pb.TxnResponse, error) {
	resp, err := k.KeyService.Txn(ctx, req)
	if len(req.Compare) == 0 {
		k.cancel()
	}
	return resp, err
}

// TestCancellationBeforeTheResponseFreesTheLock cancels a request for a free lock at the last
// moment at which the member can still withhold the response.
func TestCancellationBeforeTheResponseFreesTheLock(t *testing.T) {
	r := openQueueFixture(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	s := lockServer{member: MemberOf(r.member)}
	s.member.Keys = cancelingKeys{r.member.Keys, cancel}
	resp, err := s.Lock(ctx, &v3lockpb.LockRequest{Name: []byte("l"), Lease: r.grant(t)})
	if err == nil {
		t.Fatalf("the lock was granted: %v", resp)
	}
	r.awaitKeys(t, "l/", 0)
}
