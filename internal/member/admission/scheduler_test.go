package admission

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/cluster/traffic"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/raft/sizing"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/replica/group"
)

const mib = 1 << 20

func newController(cfg Config) *Controller {
	if cfg.Logger = slog.New(slog.DiscardHandler); cfg.Limits.TotalBytes == 0 {
		cfg.Limits = sizing.LimitsFor(0, mib)
	}
	return New(cfg)
}

// addCluster returns a cluster with an empty store. The test calls tick and sample itself.
func addCluster(t *testing.T, c *Controller, id uint64) *Cluster {
	opts := store.Options{FS: vfs.NewMem(), Dir: "state"}
	at := group.Position{Index: 1, Term: 1}
	at.Config.Voters = []group.MemberID{1}
	err := store.Create(opts, at, []store.Member{{ID: 1, PeerURLs: []string{"http://h:1"}}})
	s, openErr := store.Open(opts)
	if err := errors.Join(err, openErr); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	hub := watch.NewHub(s, watch.Options{})
	return c.NewCluster(id, Member{
		Store: s, Hub: hub,
		Audit: func(proto.Message, bool) error { return nil }, Quota: func() int64 { return -1 },
		Logger: c.cfg.Logger,
	})
}

// inBubble runs a test of a root cluster in simulated time.
func inBubble(t *testing.T, f Fairness, test func(*testing.T, *Cluster)) {
	synctest.Test(t, func(t *testing.T) {
		test(t, addCluster(t, newController(Config{Fairness: f}), Root))
	})
}

const hostA, otherConnOfA, hostB = "192.0.2.1:1", "192.0.2.1:2", "192.0.2.2:1"

func put(cost float64) Request { return Request{Size: traffic.Size{Cost: cost}} }

func admit(c *Cluster, from string, r Request) (*Ticket, error) {
	r.Caller = &auth.Caller{Client: auth.NewClient(auth.GRPC, from, "")}
	if r.Message == nil {
		r.Message = &pb.PutRequest{}
	}
	t := &Ticket{Request: r}
	return t, c.Admit(t)
}

// send admits or queues count requests.
func send(c *Cluster, from string, r Request, count int) (all tickets) {
	for range count {
		t, _ := admit(c, from, r)
		all = append(all, t)
	}
	return all
}

type tickets []*Ticket

func (all tickets) queued() (n int) {
	for _, t := range all {
		if t.waiter != nil && t.waiter.queue != nil {
			n++
		}
	}
	return n
}

func (all tickets) done() {
	for _, t := range all {
		t.Done(Outcome{At: time.Now(), Cost: t.Size.Cost})
	}
}

// overload makes a cluster busy, and reports the scheduling delays.
func overload(c *Cluster, delays ...time.Duration) {
	send(c, hostA, put(1), minWindow+1).done()
	for _, d := range delays {
		c.tick(time.Now(), d)
	}
}

const late = 2 * maxSchedulingDelay

func contend(c *Cluster) {
	send(c, hostB, put(1), 1).done()
	overload(c, late, late)
}

func TestRequestsWaitOnlyIfAnotherClientNeedsScarceCPU(t *testing.T) {
	from := func(address string, r Request) func(*Cluster) {
		return func(c *Cluster) { send(c, address, r, 1).done() }
	}
	atPeer := func(address string) func(*Cluster) {
		return func(c *Cluster) { c.noteActive(&c.remote, HostAt(address).id(), time.Now()) }
	}
	other, short := from(hostB, put(1)), []time.Duration{late, late}
	for name, test := range map[string]struct {
		also            func(*Cluster)
		delays          []time.Duration
		disabled, waits bool
	}{
		"another host":         {other, short, false, true},
		"disabled":             {other, short, true, false},
		"idle CPU":             {other, []time.Duration{0, 0}, false, false},
		"one stall":            {other, []time.Duration{time.Second, 0}, false, false},
		"recovered":            {other, append(short, make([]time.Duration, 200)...), false, false},
		"own connection":       {from(otherConnOfA, put(1)), short, false, false},
		"health check":         {from(hostB, Request{Exempt: true}), short, false, false},
		"own lease":            {from(hostA, Request{Kind: Renewal}), short, false, true},
		"other host at a peer": {atPeer(hostB), short, false, true},
		"same host at a peer":  {atPeer(hostA), short, false, false},
		"another tenant": {
			func(c *Cluster) { from(hostA, put(1))(c.NewCluster(1, c.member)) }, short, false, true,
		},
		"former client": {
			func(c *Cluster) { other(c); <-time.After(activeTime) }, short, false, false,
		},
	} {
		inBubble(t, Fairness{Disabled: test.disabled}, func(t *testing.T, c *Cluster) {
			test.also(c)
			overload(c, test.delays...)
			if n := send(c, hostA, put(1), maxAllowance).queued(); n > 0 != test.waits {
				t.Errorf("%s: %d requests wait", name, n)
			}
		})
	}
}

func TestSameUserNameInTwoTenantsIsTwoClients(t *testing.T) {
	for _, sameTenant := range []bool{true, false} {
		inBubble(t, Fairness{}, func(t *testing.T, c *Cluster) {
			r, other := put(1), c
			if r.User = "app"; !sameTenant {
				other = c.NewCluster(1, c.member)
			}
			send(other, hostB, r, 1).done()
			send(c, hostA, r, minWindow+1).done()
			c.tick(time.Now(), late)
			c.tick(time.Now(), late)
			if n := send(c, hostA, r, maxAllowance).queued(); n == 0 != sameTenant {
				t.Errorf("same tenant: %t; %d requests wait", sameTenant, n)
			}
		})
	}
}

func TestAnotherProgramsLoadIsNoShortage(t *testing.T) {
	const took = tickInterval + late
	for used, want := range map[time.Duration]time.Duration{took / 10: 0, took / 2: late} {
		if got := new(cpuMeter).delay(took, used); got != want {
			t.Errorf("with %v of CPU time: got %v, want %v", used, got, want)
		}
	}
	if cpuTime() <= 0 {
		t.Error("the CPU time is not measured")
	}
}

func TestFloodWaitsWithoutRejectionsAndOthersPass(t *testing.T) {
	inBubble(t, Fairness{}, func(t *testing.T, c *Cluster) {
		contend(c)
		flood := send(c, hostA, put(1), 10_000)
		others := slices.Concat(send(c, hostB, put(1), 10),
			send(c, hostA, Request{Kind: Renewal}, 1),
			send(c.NewCluster(1, c.member), hostA, put(1), 10))
		if flood.queued() != len(flood)-minWindow || others.queued() != 0 {
			t.Errorf("%d of the flood wait, and %d others", flood.queued(), others.queued())
		}
		others.done()
		for i := range flood { // each completion starts the next request, without a tick
			if flood[i:i+1].queued() != 0 {
				t.Fatalf("request %d still waits", i)
			}
			flood[i : i+1].done()
		}
		if s, w := c.Stats(), c.windows[writes]; s.Rejected != 0 || s.Queued != 0 ||
			w.inFlight != 0 || w.flows != 0 || c.proposals.bytes != 0 {
			t.Errorf("left over: %+v, %+v", s, w)
		}
	})
}

// The machine executes the admitted requests in order. A tenant's request therefore waits for the
// part of a neighbor's flood that is in flight, which must be one window, whatever the backlog.
func TestTenantIsServedBeforeANeighborsBacklog(t *testing.T) {
	for name, test := range map[string]struct {
		request Request
		ahead   int
	}{
		"puts":       {put(1), minWindow},
		"large puts": {Request{Size: traffic.Size{Cost: 1024, Bytes: mib}}, 2},
		"gets":       {Request{Kind: Read, Size: traffic.Size{Cost: 1}}, minWindow},
		"lists":      {Request{Kind: Read, Scan: true, Size: traffic.Size{Cost: minWindow}}, 1},
	} {
		inBubble(t, Fairness{}, func(t *testing.T, root *Cluster) {
			neighbor, tenant := root.NewCluster(1, root.member), root.NewCluster(2, root.member)
			send(tenant, hostA, put(1), 1).done() // only the cluster distinguishes the two clients
			overload(neighbor, late, late)
			flood := send(neighbor, hostA, test.request, 4*minWindow)
			for ; len(flood) > 0; flood = flood[test.ahead:] {
				own := send(tenant, hostA, test.request, 1)
				if own.queued() != 0 {
					t.Fatalf("%s: the tenant waits for admission", name)
				}
				if ahead := len(flood) - flood.queued(); ahead != test.ahead {
					t.Fatalf("%s: %d of the neighbor's %d requests precede the tenant's, want %d",
						name, ahead, len(flood), test.ahead)
				}
				if flood[:test.ahead].queued() != 0 {
					t.Fatalf("%s: the neighbor's requests start out of order", name)
				}
				flood[:test.ahead].done()
				own.done()
			}
		})
	}
}

func TestHeartbeatOvertakesItsOwnImport(t *testing.T) {
	large := Request{Size: traffic.Size{Cost: 1024, Bytes: mib}}
	for _, from := range []string{hostA, otherConnOfA} {
		for _, contended := range []bool{false, true} { // the proposals or the CPU are short
			inBubble(t, Fairness{}, func(t *testing.T, c *Cluster) {
				if contended {
					contend(c)
				}
				bulk := send(c, hostA, large, 100)
				bulk[:5].done()
				beat := send(c, from, put(1), 1)
				if bulk[5:6].done(); beat.queued() != 0 || bulk.queued() < 70 {
					t.Errorf("from %s, contended %t: %d heartbeats and %d other writes wait", from,
						contended, beat.queued(), bulk.queued())
				}
			})
		}
	}
}

func TestAbandonedRequestsLeaveNoDebt(t *testing.T) {
	inBubble(t, Fairness{}, func(t *testing.T, c *Cluster) {
		contend(c)
		backlog := send(c, hostA, put(1), 1000)
		send(c, otherConnOfA, put(1), 500).done()
		retry := send(c, otherConnOfA, put(1), 1)
		if backlog[:2].done(); retry.queued() != 0 {
			t.Error("a retry waits for the requests that timed out")
		}
	})
}

func TestWindowCoversTheRoundTrip(t *testing.T) {
	inBubble(t, Fairness{}, func(t *testing.T, c *Cluster) {
		for range 20 {
			batch := send(c, hostA, put(1), 1000)
			<-time.After(rateInterval)
			batch.done()
		}
		c.allowance.Store(minWindow)
		if n := send(c, hostA, put(1), 3000).queued(); n == 0 || n > 1500 {
			t.Errorf("%d requests wait", n)
		}
	})
}

func TestStalledRequestsDoNotBlockAWindow(t *testing.T) {
	inBubble(t, Fairness{}, func(t *testing.T, c *Cluster) {
		contend(c)
		all := send(c, hostA, Request{Kind: Read, Scan: true}, 6)
		all[0].Yield()
		c.mu.Lock()
		got := []int{all.queued()}
		c.mu.Unlock()
		<-time.After(2 * yieldTime)
		synctest.Wait()
		got = append(got, all.queued())
		c.tick(time.Now().Add(agingTime-2*yieldTime), late)
		if got = append(got, all.queued()); !slices.Equal(got, []int{4, 2, 1}) {
			t.Errorf("waiting at first, after Yield and after aging: %v", got)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute-2*yieldTime)
		defer cancel()
		err := all[5].Wait(ctx)
		if waited, _ := all[5].Waited(); !errors.Is(err, ErrThrottled) || waited != time.Minute {
			t.Errorf("got %v after %v, want a rejection at the deadline", err, waited)
		}
		if o := fmt.Sprint(c.Observe()); !strings.Contains(o, "host 192.0.2.1, because CPU time") {
			t.Errorf("observed %s", o)
		}
		if <-time.After(activeTime); c.Observe() != nil {
			t.Errorf("observed %v afterward", c.Observe())
		}
	})
}

func TestOnlyABacklogPausesAfterALargeScan(t *testing.T) {
	inBubble(t, Fairness{}, func(t *testing.T, c *Cluster) {
		contend(c)
		const took = 10 * time.Millisecond
		list := Request{Kind: LocalRead, Scan: true, Size: put(3 * minWindow).Size}
		all := send(c, hostA, list, 2)
		<-time.After(took)
		all[:1].done()
		c.tick(time.Now().Add(took), late)
		paused := all.queued()
		if c.tick(time.Now().Add(2*took), late); paused != 1 || all.queued() != 0 {
			t.Errorf("%d scans wait during the pause, and %d after it", paused, all.queued())
		}
		if all.done(); send(c, hostA, list, 1).queued() != 0 {
			t.Error("the next page of a list waits")
		}
	})
}

func TestSmallRangeDoesNotWaitForItsOwnLists(t *testing.T) {
	inBubble(t, Fairness{}, func(t *testing.T, c *Cluster) {
		for key, size := range map[string]int{"large/1": budget.SmallBytes, "small/1": 100} {
			b, err := command.Encode(&pb.InternalRaftRequest{
				Put: &pb.PutRequest{Key: []byte(key), Value: make([]byte, size)},
			})
			s := c.member.Store.(*store.Store)
			at := s.Position()
			at.Index++
			entries := []group.Entry{{Index: at.Index, Term: at.Term, Commands: [][]byte{b}}}
			if err := errors.Join(err, s.Apply(entries, at)); err != nil {
				t.Fatal(err)
			}
		}
		contend(c)
		list := func(prefix string) int {
			r := &pb.RangeRequest{Key: []byte(prefix + "/"), RangeEnd: []byte(prefix + "0")}
			return send(c, hostA, Request{Kind: Read, Scan: true, Message: r}, 10).queued()
		}
		if large, small := list("large"), list("small"); large == 0 || small != 0 {
			t.Errorf("%d large and %d small lists wait", large, small)
		}
	})
}

func TestPeersAreQueriedBeforeALocalClientBecomesInactive(t *testing.T) {
	inBubble(t, Fairness{}, func(t *testing.T, c *Cluster) {
		queries := 0
		go c.RunPeerQueries(t.Context(), func() []uint64 { queries++; return []uint64{7} })
		contend(c)
		for range 2 * activeTime / peerInterval {
			<-time.After(peerInterval)
			overload(c, late)
			if synctest.Wait(); c.allowance.Load() == 0 {
				t.Fatalf("the windows were lifted after %d queries", queries)
			}
		}
	})
}

func TestRateLimits(t *testing.T) {
	limits := Fairness{
		Disabled: true, Limits: map[string]float64{"small": 5, "free": 0}, DefaultLimit: 10,
	}
	for user, want := range map[string]time.Duration{"": 2900, "small": 6800, "free": 0} {
		inBubble(t, limits, func(t *testing.T, c *Cluster) {
			first, stopFirst := context.WithCancel(t.Context())
			defer stopFirst()
			go c.NewCluster(1, c.member).Run(first)
			synctest.Wait()
			go c.Run(t.Context())
			began := time.Now()
			for i := range 40 {
				if i == 20 { // the other member takes over
					stopFirst()
				}
				ticket, err := admit(c, hostA, Request{User: user, Size: put(1).Size})
				if errors.Is(err, ErrWait) {
					err = ticket.Wait(t.Context())
				}
				if (tickets{ticket}).done(); err != nil {
					t.Fatal(err)
				}
			}
			took := time.Since(began).Round(100 * time.Millisecond)
			if took != want*time.Millisecond {
				t.Errorf("40 requests of user %q took %v", user, took)
			}
		})
	}
}

func TestRateLimitQueuesAreBounded(t *testing.T) {
	inBubble(t, Fairness{DefaultLimit: 1}, func(t *testing.T, c *Cluster) {
		const full = maxLimitedBytes / waiterBytes
		var all tickets
		for i, want := range []int{full, full, 1} {
			own := send(c, fmt.Sprintf("192.0.2.%d:1", i), put(100), full+10)
			if all = append(all, own...); own.queued() != want {
				t.Errorf("client %d has %d waiting requests, want %d", i, own.queued(), want)
			}
		}
		err := all[1].Wait(t.Context())
		if waited, _ := all[1].Waited(); !errors.Is(err, errRateLimit) || waited != maxRateWait {
			t.Errorf("got %v after %v", err, waited)
		}
		all.done()
		if c.expireFlows(time.Now().Add(time.Minute)); len(c.flows) != 3 {
			t.Error("a debt was forgotten")
		}
		c.expireFlows(time.Now().Add(2 * time.Minute))
		c.tick(time.Now().Add(2*time.Minute), 0)
		if c.stats.Queued+c.limitedBytes+len(c.flows)+len(c.backlogged)+len(c.scheduled) != 0 {
			t.Errorf("left over: %+v, %d bytes, %d flows", c.stats, c.limitedBytes, len(c.flows))
		}
	})
}

func TestRateLimitDebtIsBounded(t *testing.T) {
	for name, test := range map[string]struct {
		request Request
		count   int
		cost    float64
		wait    time.Duration
	}{
		"keep-alives":   {Request{Kind: Renewal, Size: put(1).Size}, 1000, 1, maxExemptDebt},
		"health checks": {Request{Exempt: true, Size: put(1).Size}, 1000, 1, maxExemptDebt},
		"large list":    {Request{Kind: Read, Scan: true}, 1, 1e6, maxDebt},
		"large write":   {put(1010), 1, 1010, 100 * time.Second},
	} {
		inBubble(t, Fairness{DefaultLimit: 10}, func(t *testing.T, c *Cluster) {
			for _, ticket := range send(c, hostA, test.request, test.count) {
				ticket.Done(Outcome{At: time.Now(), Cost: test.cost})
			}
			if debt := -c.flows[HostAt(hostA)].bucket.tokens; debt != 10*test.wait.Seconds() {
				t.Errorf("%s: a debt of %v at 10 per second, want %v", name, debt, test.wait)
			}
		})
	}
}

func TestFlowsAreBounded(t *testing.T) {
	inBubble(t, Fairness{Limits: map[string]float64{"named": 1}}, func(t *testing.T, c *Cluster) {
		for i := range maxFlows {
			send(c, fmt.Sprintf("10.0.%d.%d:1", i/256, i%256), put(1), 1).done()
		}
		hosts := len(c.flows)
		for i := range maxFlows {
			send(c, hostA, Request{User: fmt.Sprint(i)}, 1).done()
		}
		send(c, hostA, Request{User: "named"}, 1)
		if hosts != maxFlows/2 || len(c.flows) != maxFlows+1 {
			t.Errorf("%d flows of hosts, %d in all", hosts, len(c.flows))
		}
	})
}

func TestCertificateIdentifiesTheClient(t *testing.T) {
	client := func(address, certificate string) Principal {
		return principalOf(Root, "", auth.NewClient(auth.GRPC, address, certificate)).client()
	}
	if api := client(hostA, "api"); api != client(hostB, "api") || api == client(hostA, "cni") {
		t.Error("the address takes precedence over the certificate")
	}
}

// diskIndexStore has a disk index, in which only the keys with the prefix "small" are few.
type diskIndexStore struct {
	Store
	reads int
}

func (*diskIndexStore) UsesDiskIndex() bool { return true }

func (s *diskIndexStore) SmallRangeBytesOnDisk(key, _ []byte, _ int64) (int64, bool) {
	s.reads++
	return 100, string(key) == "small/"
}

func TestSmallRangeOnDiskDoesNotWaitForItsOwnLists(t *testing.T) {
	inBubble(t, Fairness{}, func(t *testing.T, c *Cluster) {
		s := &diskIndexStore{Store: c.member.Store}
		c.member.Store = s
		contend(c)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		list := func(prefix string) int {
			r := &pb.RangeRequest{Key: []byte(prefix + "/"), RangeEnd: []byte(prefix + "0")}
			before := s.reads
			all := send(c, hostA, Request{Kind: Read, Scan: true, Message: r}, 10)
			if s.reads != before {
				t.Error("Admit has read the disk index")
			}
			for _, ticket := range all {
				go func() { _ = ticket.Wait(ctx) }()
				synctest.Wait()
			}
			return all.queued()
		}
		if large, small := list("large"), list("small"); large == 0 || small != 0 {
			t.Errorf("%d large and %d small lists wait", large, small)
		}
	})
}
