package admission

import (
	"crypto/tls"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/raft/sizing"
)

func TestLargestHolderIsRefusedFirst(t *testing.T) {
	p := NewPool("streams", 1600)
	// fill takes all slots that connections from the hosts first to last can get.
	fill := func(cluster uint64, first, last int, conn uint64) (n int) {
		for host := first; host <= last; host++ {
			who := HostAt(fmt.Sprintf("192.0.2.%d:1", host))
			for who.Cluster, who.Conn = cluster, conn; p.Acquire(who, nil); n++ {
			}
		}
		return n
	}
	if n := fill(1, 1, 1, 1); n != 1600 || !p.Usage(1).Exhausted || p.Usage(2).Exhausted {
		t.Errorf("a lone connection got %d slots: %+v", n, p.Usage(1))
	}
	for i, n := range []int{
		fill(1, 1, 1, 2), fill(1, 2, 200, 1), fill(2, 1, 200, 1), fill(Root, 1, 1, 1),
	} {
		who := []string{"another connection", "other hosts", "a neighbor", "the operator"}
		if n < 75 {
			t.Errorf("%s got %d slots", who[i], n)
		}
	}
	if n := fill(1, 1, 1, 1); n != 0 || p.used > 2000 || p.Usage(1).Refused == 0 {
		t.Errorf("the first connection got %d more slots, and %d are in use", n, p.used)
	}
}

func TestSlotsFollowTheFreeMemory(t *testing.T) {
	used, limits := int64(20*mib), sizing.LimitsFor(345*mib, mib)
	c := newController(Config{Limits: limits, ProcessMemory: func() int64 { return used }})
	cluster := c.NewCluster(Root, Member{})
	fill := func(s *Slots) (n int64) {
		for c.sample(); s.Acquire(); n++ {
		}
		return n
	}
	leaking := cluster.Streams(hostA)
	n := fill(leaking)
	if n < 5000 || c.budgets.Requests.Limit() <= limits.RequestBytes {
		t.Errorf("with free memory: %d streams, %d bytes of requests", n,
			c.budgets.Requests.Limit())
	}
	used = limits.UsableBytes
	if own, other := fill(leaking), fill(cluster.Streams(hostB)); own != 0 || other == 0 {
		t.Errorf("without free memory: %d more streams, and %d for another host", own, other)
	}
	for range n {
		leaking.Release()
	}
	if c.sample(); c.streams.limit != limits.Streams || len(c.streams.held[2]) != 1 {
		t.Errorf("afterward, the limit is %d, and the holders are %v",
			c.streams.limit, c.streams.held)
	}
}

func TestConnectionIsChargedToItsTenant(t *testing.T) {
	c := newController(Config{Limits: sizing.Limits{TotalBytes: 1, Connections: 16}})
	// connect accepts a connection at the root's port, and routes it after the TLS handshake.
	connect := func(cluster uint64) (net.Conn, bool) {
		socket, _ := net.Pipe()
		conn, ok := c.Assign(socket, Root)
		if !ok {
			return nil, false
		}
		return c.Assign(tls.Server(conn, new(tls.Config)), cluster)
	}
	var open []net.Conn
	for conn, ok := connect(1); ok; conn, ok = connect(1) {
		open = append(open, conn)
	}
	_, neighbor := connect(2)
	if _, operator := connect(Root); len(open) != 16 || !neighbor || !operator {
		t.Errorf("a tenant has %d; its neighbor: %t; the operator: %t",
			len(open), neighbor, operator)
	}
	for _, conn := range open {
		_, _ = conn.Close(), conn.(*tls.Conn).NetConn().Close()
	}
	if c.connections.used != 2 {
		t.Errorf("%d slots are in use, want 2", c.connections.used)
	}
}

func TestOperatorConnectsFromTheLeakingHost(t *testing.T) {
	c := newController(Config{Limits: sizing.Limits{TotalBytes: 1, Connections: 16}})
	var all []net.Conn
	for range 100 {
		socket, _ := net.Pipe()
		c.Assign(socket, Root)
		all = append(all, socket)
	}
	for i, socket := range all {
		open := socket.SetDeadline(time.Time{}) == nil
		if open != (i < 16 || i >= len(all)-len(c.lastResort.conns)) {
			t.Errorf("connection %d is open: %t", i, open)
		}
	}
}

func TestSlotsCountAsATenantsMemory(t *testing.T) {
	c := newController(Config{Limits: sizing.LimitsFor(128*mib, mib)})
	watching, idle := addCluster(t, c, 1), addCluster(t, c, 2)
	c.members[watching], c.members[idle] = struct{}{}, struct{}{}
	for slots := watching.Streams(hostA); slots.Acquire(); {
	}
	if c.spareSmallClustersLocked(0); watching.spared.Load() || !idle.spared.Load() {
		t.Errorf("the tenants hold %d and %d bytes", watching.heldBytes(), idle.heldBytes())
	}
}

func TestLimitsFollowTheBudget(t *testing.T) {
	var total int64
	c := newController(Config{
		Limits: sizing.LimitsFor(0, mib), ProcessMemory: func() int64 { return 150 * mib },
		Resized: func(before int64) (sizing.Limits, bool) {
			return sizing.LimitsFor(total, mib), total != before
		},
	})
	watchers := c.NewCluster(Root, Member{}).Watchers(auth.NewClient(auth.GRPC, hostA, ""))
	watchers.Acquire()
	for _, step := range []struct {
		total int64
		want  Pressure
	}{{1024 * mib, Normal}, {144 * mib, Rejecting}, {1024 * mib, Normal}, {144 * mib, Rejecting},
		{0, Normal}} {
		total = step.total
		for range Rejecting {
			c.sample()
		}
		l := sizing.LimitsFor(total, mib)
		if c.Pressure() != step.want || c.Limits() != l ||
			c.budgets.Responses.Limit() != l.ResponseBytes || c.watchers.base.Load() != l.Watchers {
			t.Errorf("with a budget of %d: %v, %+v", total, c.Pressure(), c.Limits())
		}
	}

	total = 1024 * mib
	c.sample()
	watchers.Release()
	if c.watchers.used != 0 {
		t.Errorf("%d watchers after the release of one that preceded the budget", c.watchers.used)
	}
}
