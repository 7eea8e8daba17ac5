package etcd

import (
	"context"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/member/request"
)

// distantLeases confirms each keep-alive after a round trip. Those in slow then take the slow path
// for the given time.
type distantLeases struct {
	fakeMember
	slow map[int64]time.Duration
}

const roundTrip = 30 * time.Millisecond

func (m *distantLeases) Begin(_ auth.Caller, req proto.Message, _ []byte) request.Pending {
	k := &fakeKeepAlive{id: req.(*pb.LeaseKeepAliveRequest).ID, done: make(chan struct{})}
	time.AfterFunc(roundTrip, func() { close(k.done) })
	if delay, ok := m.slow[k.id]; ok {
		slow := make(chan struct{})
		k.slow = slow
		time.AfterFunc(roundTrip+delay, func() { close(slow) })
	}
	return k
}

// renewingClient sends keep-alives for the leases from 100 to 100+count-1, and then half-closes the
// stream. If frozen is set, it does not read.
type renewingClient struct {
	grpc.ServerStream
	ctx         context.Context
	count, sent int64
	frozen      bool
	renewed     []int64
}

func (c *renewingClient) Context() context.Context { return c.ctx }

func (c *renewingClient) Recv() (*pb.LeaseKeepAliveRequest, error) {
	if c.sent == c.count {
		return nil, io.EOF
	}
	c.sent++
	return &pb.LeaseKeepAliveRequest{ID: 99 + c.sent}, nil
}

func (c *renewingClient) Send(r *pb.LeaseKeepAliveResponse) error {
	if c.frozen {
		<-c.ctx.Done()
		return c.ctx.Err()
	}
	c.renewed = append(c.renewed, r.ID)
	return nil
}

// renew serves c and returns how long that took.
func (c *renewingClient) renew(t *testing.T, s *leaseServer) time.Duration {
	t.Helper()
	began := time.Now()
	if err := s.LeaseKeepAlive(c); err != nil || int64(len(c.renewed)) != c.count {
		t.Fatalf("renewed %d of %d leases: %v", len(c.renewed), c.count, err)
	}
	return time.Since(began)
}

func TestKeepAlivesArePipelined(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &renewingClient{ctx: t.Context(), count: 10_000}
		took := c.renew(t, &leaseServer{member: allOf(&distantLeases{})})
		if took != roundTrip || !slices.IsSorted(c.renewed) {
			t.Errorf("took %v; in order: %v", took, slices.IsSorted(c.renewed))
		}
	})
}

// TestSlowKeepAliveIsOvertaken checks that responses are reordered only to save a lease.
func TestSlowKeepAliveIsOvertaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &distantLeases{slow: map[int64]time.Duration{100: time.Second, 102: time.Hour}}
		c := &renewingClient{ctx: t.Context(), count: 5}
		c.renew(t, &leaseServer{member: allOf(m)})
		if want := []int64{100, 101, 103, 104, 102}; !slices.Equal(c.renewed, want) {
			t.Errorf("responses in the order %v, want %v", c.renewed, want)
		}
	})
}

func TestSlowKeepAlivesWaitTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &distantLeases{slow: map[int64]time.Duration{}}
		c := &renewingClient{ctx: t.Context(), count: 2 * maxSlowKeepAlives}
		for id := range c.count {
			m.slow[100+id] = time.Second
		}
		if took := c.renew(t, &leaseServer{member: allOf(m)}); took != roundTrip+time.Second {
			t.Errorf("took %v", took)
		}
	})
}

func TestUnreadKeepAliveStreamLeavesAShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &leaseServer{member: allOf(&distantLeases{})}
		ctx, cancel := context.WithCancel(t.Context())
		frozen := &renewingClient{ctx: ctx, count: 2 * maxPipelined, frozen: true}
		go func() { _ = s.LeaseKeepAlive(frozen) }()
		synctest.Wait()
		if held := s.pipelined.Load(); held != maxPipelined/2 {
			t.Errorf("one stream holds %d of %d keep-alives", held, maxPipelined)
		}
		c := &renewingClient{ctx: t.Context(), count: maxPipelined / 4}
		if took := c.renew(t, s); took != roundTrip {
			t.Errorf("another stream took %v", took)
		}
		cancel()
		synctest.Wait()
		if held := s.pipelined.Load(); held != 0 {
			t.Errorf("closed streams hold %d keep-alives", held)
		}
	})
}

func TestSlowKeepAlivesLeaveAShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &distantLeases{slow: map[int64]time.Duration{}}
		s, c := &leaseServer{member: allOf(m)},
			&renewingClient{ctx: t.Context(), count: maxSlowKeepAlives}
		for id := range c.count {
			m.slow[100+id] = time.Minute
		}
		held := make(chan int64, 1)
		time.AfterFunc(time.Second, func() { held <- s.slow.Load() })
		c.renew(t, s)
		if n := <-held; n != maxSlowKeepAlives/2 {
			t.Errorf("one stream held %d of %d goroutines", n, maxSlowKeepAlives)
		}
	})
}
