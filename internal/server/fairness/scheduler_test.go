package fairness

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// model is a cluster in simulated time. Its members share one server that works on admitted
// requests in order, at capacity units per second. A response takes another roundTrip.
type model struct {
	members   []*Scheduler
	clients   []*client
	roundTrip time.Duration

	now, busyUntil time.Duration
	waiting        []*call
	running        []*call // ordered by due
}

const (
	capacity = 40_000
	step     = 100 * time.Microsecond
)

// client sends a request every interval, or else keeps concurrency requests in flight.
type client struct {
	key         Key
	member      int
	request     Request
	cost        float64
	interval    time.Duration
	concurrency int

	inFlight        int
	served, delayed int
	latencies       []time.Duration
}

type call struct {
	client    *client
	ticket    Ticket
	sent, due time.Duration
}

func newModel(members int, cfg Config) *model {
	m := &model{roundTrip: time.Millisecond}
	for range members {
		m.members = append(m.members, New(cfg))
	}
	return m
}

func (m *model) add(c client) *client {
	c.request.Cost, c.cost = 1, max(c.cost, 1)
	m.clients = append(m.clients, &c)
	return &c
}

// run resets the clients' results and advances the clock.
func (m *model) run(d time.Duration) {
	for _, c := range m.clients {
		c.served, c.delayed, c.latencies = 0, 0, nil
	}
	for end := m.now + d; m.now < end; m.now += step {
		for len(m.running) > 0 && m.running[0].due <= m.now {
			r, c := m.running[0], m.running[0].client
			m.running = m.running[1:]
			m.members[c.member].Done(m.now, &r.ticket, Outcome{Served: true, Cost: c.cost})
			c.inFlight, c.served = c.inFlight-1, c.served+1
			c.latencies = append(c.latencies, m.now-r.sent)
		}
		if m.now%TickInterval == 0 {
			m.tick()
		}
		for _, c := range m.clients {
			if c.interval > 0 && m.now%c.interval == 0 {
				m.send(c)
			}
			for n := c.concurrency - c.inFlight; n > 0; n-- {
				m.send(c)
			}
		}
	}
}

func (m *model) tick() {
	for _, s := range m.members {
		if report, ok := s.Tick(m.now, 0); ok {
			for _, peer := range m.members {
				if peer != s {
					s.Replied(m.now, peer.Receive(m.now, report))
				}
			}
		}
	}
	m.waiting = slices.DeleteFunc(m.waiting, func(r *call) bool {
		switch w := r.ticket.waiter; {
		case w.element != nil:
			return false
		case w.err != nil:
			r.client.inFlight--
		default:
			m.start(r)
		}
		return true
	})
}

func (m *model) send(c *client) {
	r := &call{client: c, sent: m.now}
	if m.members[c.member].Admit(m.now, c.key, c.request, &r.ticket) != nil {
		return
	}
	c.inFlight++
	if r.ticket.Queued() {
		c.delayed++
		m.waiting = append(m.waiting, r)
		return
	}
	m.start(r)
}

func (m *model) start(r *call) {
	m.busyUntil = max(m.busyUntil, m.now) +
		time.Duration(r.client.cost*float64(time.Second)/capacity)
	r.due = m.busyUntil + m.roundTrip
	m.running = append(m.running, r)
}

func (c *client) p99() time.Duration {
	slices.Sort(c.latencies)
	return c.latencies[len(c.latencies)*99/100]
}

var scan = Request{Scan: true}

func user(name string) Key { return Key{User: name} }

func host(n int) Key {
	addr := netip.AddrFrom4([4]byte{10, 0, 0, byte(n >> 16)})
	return Key{Addr: netip.AddrPortFrom(addr, uint16(n))}
}

func TestFloodDoesNotDelayLightUser(t *testing.T) {
	for name, c := range map[string]struct {
		flooder  client
		disabled bool
	}{
		"writes":             {flooder: client{concurrency: 1000}},
		"at another member":  {flooder: client{concurrency: 1000, member: 1}},
		"ranges":             {flooder: client{concurrency: 50, cost: 60, request: scan}},
		"without scheduling": {flooder: client{concurrency: 1000}, disabled: true},
	} {
		m := newModel(2, Config{Disabled: c.disabled})
		victim := m.add(client{key: user("victim"), interval: 5 * time.Millisecond})
		m.run(2 * time.Second)
		quiet := victim.p99()
		c.flooder.key = user("flooder")
		flooder := m.add(c.flooder)
		m.run(time.Second)
		if worst := slices.Max(victim.latencies); worst > 12*time.Millisecond != c.disabled {
			t.Errorf("%s: a request took %v at the start of the flood", name, worst)
		}
		m.run(5 * time.Second)
		if got := victim.p99(); got <= 3*quiet == c.disabled || victim.delayed > 0 {
			t.Errorf("%s: p99 %v, quiet %v, %d delayed", name, got, quiet, victim.delayed)
		}
		if rate := float64(flooder.served) * flooder.cost / 5; rate < 0.95*modestRate {
			t.Errorf("%s: the flooder got only %.0f a second", name, rate)
		}
		victim.interval = 0
		m.run(protectTime + time.Second)
		if m.run(time.Second); flooder.delayed > 0 {
			t.Errorf("%s: the flooder is still throttled after the victim has left", name)
		}
	}
}

// TestFloodInAnotherCluster uses one user name in both clusters, as tenants do.
func TestFloodInAnotherCluster(t *testing.T) {
	for _, overlap := range []bool{true, false} {
		m := newModel(2, Config{Overlap: func(_, _ uint64) bool { return overlap }})
		victim := m.add(client{key: Key{Cluster: 1, User: "root"}, interval: 5 * time.Millisecond})
		m.run(2 * time.Second)
		quiet := victim.p99()
		m.add(client{key: Key{Cluster: 2, User: "root"}, concurrency: 1000, member: 1})
		m.run(time.Second)
		m.run(3 * time.Second)
		// Clusters without a common machine cannot be the cause of each other's latency.
		if got := victim.p99(); got <= 3*quiet != overlap {
			t.Errorf("overlap %t: p99 %v, quiet %v", overlap, got, quiet)
		}
		if s := m.members[1]; s.Stats(1).Delayed != 0 || s.Stats(2).Delayed > 0 != overlap {
			t.Errorf("overlap %t: statistics %+v and %+v", overlap, s.Stats(1), s.Stats(2))
		}
	}
}

// TestScansInAnotherCluster has scans that each take ten times the victim's usual latency, so only
// few of its requests may meet one. It includes the start of the flood.
func TestScansInAnotherCluster(t *testing.T) {
	m := newModel(2, Config{})
	victim := m.add(client{key: Key{Cluster: 1}, interval: 5 * time.Millisecond})
	bystander := m.add(client{key: Key{Cluster: 3}, interval: 15 * step})
	m.run(2 * time.Second)
	quiet := victim.p99()
	flooder := m.add(client{key: Key{Cluster: 2}, concurrency: 2, cost: 400, request: scan})
	m.run(10 * time.Second)
	slices.Sort(victim.latencies)
	if p98 := victim.latencies[len(victim.latencies)*98/100]; p98 > 3*quiet {
		t.Errorf("p98 %v, quiet %v", p98, quiet)
	}
	if bystander.delayed > 0 {
		t.Errorf("%d requests of a third cluster were delayed", bystander.delayed)
	}
	if rate := float64(flooder.served) * flooder.cost / 10; rate < minNeighborShare {
		t.Errorf("the flooder got only %.0f a second", rate)
	}
}

func TestHealthyClustersDoNotHideASlowOne(t *testing.T) {
	s := New(Config{})
	renew := func(cluster uint64, latency time.Duration) {
		var ticket Ticket
		if err := s.Admit(0, Key{Cluster: cluster}, Request{Class: Renewal}, &ticket); err != nil {
			t.Fatal(err)
		}
		s.Done(latency, &ticket, Outcome{Served: true, Cost: 1})
	}
	for range 10 {
		renew(1, time.Millisecond)
	}
	for _, latency := range []time.Duration{time.Millisecond, time.Second, time.Second} {
		renew(2, latency)
	}
	if r, _ := s.Tick(time.Second, 0); r.Verdict != Starved || r.Cluster != 2 {
		t.Errorf("report: %+v", r)
	}
}

func TestLoneAndEqualFlowsAreNotThrottled(t *testing.T) {
	for name, c := range map[string]struct {
		flows     int
		roundTrip time.Duration
		probe     bool // add a steady light client
	}{
		"lone":                 {1, time.Millisecond, false},
		"three":                {3, time.Millisecond, false},
		"hundred":              {100, time.Millisecond, false},
		"hundred with a probe": {100, time.Millisecond, true},
		"distant":              {3, 30 * time.Millisecond, false},
		"distant with a probe": {3, 30 * time.Millisecond, true},
	} {
		m := newModel(3, Config{})
		m.roundTrip = c.roundTrip
		if c.probe {
			m.add(client{key: user("probe"), interval: 5 * time.Millisecond})
			m.run(time.Second)
		}
		for i := range c.flows {
			m.add(client{key: host(i), member: i % 3, concurrency: 1000 / c.flows})
		}
		if c.probe {
			m.run(time.Second) // next to a light flow, the others ramp up
		}
		m.run(2 * time.Second)
		if i := slices.IndexFunc(m.clients, func(c *client) bool { return c.delayed > 0 }); i >= 0 {
			t.Errorf("%s: %d requests of client %d were delayed", name, m.clients[i].delayed, i)
		}
	}
}

func TestHeavyUsersShareCapacity(t *testing.T) {
	m := newModel(1, Config{})
	greedy := m.add(client{key: user("greedy"), concurrency: 1500})
	modest := m.add(client{key: user("modest"), concurrency: 100})
	m.run(2 * time.Second)
	m.run(2 * time.Second)
	if greedy.served > 2*modest.served || greedy.served+modest.served < 2*capacity*9/10 {
		t.Errorf("served %d and %d requests in 2 s", greedy.served, modest.served)
	}
}

// TestSlowNetworkEndsThrottling checks that a busy user is not punished for long if the latency has
// risen for another reason.
func TestSlowNetworkEndsThrottling(t *testing.T) {
	m := newModel(1, Config{})
	m.add(client{key: user("light"), interval: 5 * time.Millisecond})
	m.run(time.Second)
	busy := m.add(client{key: user("busy"), interval: 2 * step})
	m.roundTrip = 20 * time.Millisecond
	m.run(10 * time.Second)
	if m.run(time.Second); busy.delayed > 0 {
		t.Errorf("%d requests were delayed", busy.delayed)
	}
}

func TestSlowRenewalsThrottleTheirOwnUser(t *testing.T) {
	m := newModel(1, Config{})
	renewer := m.add(client{
		key: user("a"), interval: 10 * time.Millisecond, request: Request{Class: Renewal},
	})
	m.run(time.Second)
	m.add(client{key: user("a"), concurrency: 400, cost: 100, request: scan})
	m.run(5 * time.Second)
	if m.run(2 * time.Second); renewer.p99() > 2*looseLatency || renewer.delayed > 0 {
		t.Errorf("p99 %v, %d delayed", renewer.p99(), renewer.delayed)
	}
}

func TestRateLimits(t *testing.T) {
	m := newModel(1, Config{
		Disabled: true, Limits: map[string]float64{"small": 100, "free": 0}, DefaultLimit: 1000,
	})
	want := map[*client]int{
		m.add(client{key: user("small"), concurrency: 10}):                         100,
		m.add(client{key: host(1), concurrency: 100}):                              1000,
		m.add(client{key: user("scan"), concurrency: 2, cost: 100, request: scan}): 10,
	}
	free := m.add(client{key: user("free"), interval: 5 * step})
	exempt := m.add(client{key: host(2), interval: 5 * step, request: Request{Exempt: true}})
	m.run(2 * time.Second)
	m.run(4 * time.Second)
	for c, rate := range want {
		if c.served < 4*rate*95/100 || c.served > 4*rate*105/100 {
			t.Errorf("%v: %d requests in 4 s, want %d a second", c.key, c.served, rate)
		}
	}
	if free.delayed+exempt.delayed > 0 {
		t.Errorf("%d unlimited and %d exempt requests were delayed", free.delayed, exempt.delayed)
	}
}

func TestQueueLimits(t *testing.T) {
	s := New(Config{DefaultLimit: 1})
	var tickets []*Ticket
	fill := func(key Key) (queued int) {
		for {
			ticket := new(Ticket)
			if err := s.Admit(0, key, Request{Cost: 100}, ticket); errors.Is(err, ErrThrottled) {
				return queued
			}
			if tickets = append(tickets, ticket); ticket.Queued() {
				queued++
			}
		}
	}
	const full = maxQueuedBytes / waiterBytes
	if got := []int{fill(user("a")), fill(user("b")), fill(user("c"))}; !slices.Equal(got,
		[]int{full, full, 1}) {
		t.Errorf("queued %v", got)
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.Wait(canceled, tickets[1]); !errors.Is(err, errOverLimit) {
		t.Errorf("canceled request: %v", err)
	}
	s.Done(0, tickets[2], Outcome{}) // abandoned without Wait
	s.Tick(maxWait, 0)
	if err := s.Wait(t.Context(), tickets[3]); !errors.Is(err, ErrThrottled) {
		t.Errorf("after maxWait: %v", err)
	}
	for _, ticket := range tickets {
		s.Done(maxWait, ticket, Outcome{})
	}
	s.Tick(2*time.Minute, 0) // the first request of each user has been paid for
	c := s.clusters[0]
	if c.stats.Queued+c.queuedBytes+c.flows+len(s.flows)+len(s.backlogged) != 0 {
		t.Errorf("left over: %+v, and %d flows", c, len(s.flows))
	}
}

func TestFlowsAreBounded(t *testing.T) {
	s := New(Config{Limits: map[string]float64{"limited": 1}})
	request := func(key Key) {
		var ticket Ticket
		if err := s.Admit(0, key, Request{Cost: 1}, &ticket); err != nil || ticket.Queued() {
			t.Fatal(key, err)
		}
		s.Done(0, &ticket, Outcome{Served: true})
	}
	for i := range 100_000 {
		request(host(i))
	}
	connections := len(s.flows)
	for i := range maxFlows {
		request(user(host(i).Addr.String()))
	}
	if request(user("limited")); connections != maxHostFlows || len(s.flows) != maxFlows+1 {
		t.Errorf("%d flows of connections, %d in all", connections, len(s.flows))
	}
	if request(Key{Cluster: 1, User: "a"}); len(s.flows) != maxFlows+2 {
		t.Error("the flows of one cluster keep another cluster from being measured")
	}
}

func TestRunStartsQueuedRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, began := New(Config{DefaultLimit: 10}), time.Now()
		now := func() time.Duration { return time.Since(began) }
		first, stopFirst := context.WithCancel(t.Context())
		defer stopFirst()
		go s.Run(first)
		synctest.Wait()
		go s.Run(t.Context())
		for i := range 40 {
			if i == 20 { // the other member takes over
				stopFirst()
			}
			var ticket Ticket
			err := s.Admit(now(), user("a"), Request{Cost: 1}, &ticket)
			if err == nil && ticket.Queued() {
				err = s.Wait(t.Context(), &ticket)
			}
			if err != nil {
				t.Fatal(err)
			}
			s.Done(now(), &ticket, Outcome{Served: true})
		}
		if took := now(); took < 2800*time.Millisecond || took > 3*time.Second {
			t.Errorf("a burst of 10 and 30 more requests took %v", took)
		}
	})
}

func BenchmarkAdmit(b *testing.B) {
	s, key := New(Config{}), host(1)
	var ticket Ticket
	for b.Loop() {
		_ = s.Admit(0, key, Request{Cost: 1}, &ticket) // never rejected without a limit
		s.Done(time.Millisecond, &ticket, Outcome{Served: true, Cost: 1})
	}
}

func TestRateLimitHoldsForLargeRequests(t *testing.T) {
	const limit, cost, seconds = 10, 240, 100
	s := New(Config{Disabled: true, DefaultLimit: limit})
	served := 0
	for now := time.Duration(0); now < seconds*time.Second; now += period {
		if s.Tick(now, 0); now%(10*time.Second) >= period {
			continue // the client is idle for longer than flowTTL
		}
		var ticket Ticket
		if s.Admit(now, user("u"), Request{Cost: cost}, &ticket) == nil && !ticket.Queued() {
			served++
		}
		s.Done(now, &ticket, Outcome{})
	}
	if served < 3 || served > limit*seconds/cost+1 {
		t.Errorf("served %d requests of cost %d in %d s", served, cost, seconds)
	}
}

func TestRateLimitDebtIsBounded(t *testing.T) {
	for name, c := range map[string]struct {
		request Request
		count   int
		cost    float64
		wait    time.Duration
	}{
		"keep-alives":   {Request{Class: Renewal, Cost: 1}, 10_000, 1, maxDebt},
		"health checks": {Request{Class: Read, Cost: 1, Exempt: true}, 10_000, 1, maxDebt},
		"large list":    {Request{Class: Read, Cost: 1, Scan: true}, 1, 1e6, maxLimitDebt},
		"large write":   {Request{Cost: 1010}, 1, 1010, 100 * time.Second},
	} {
		s := New(Config{Disabled: true, DefaultLimit: 10})
		for range c.count {
			var ticket Ticket
			if err := s.Admit(0, user("u"), c.request, &ticket); err != nil || ticket.Queued() {
				t.Fatalf("%s: not admitted: %v", name, err)
			}
			s.Done(0, &ticket, Outcome{Cost: c.cost})
		}
		if f := s.flows[user("u")]; f.hasRepaid(c.wait-time.Second) || !f.hasRepaid(c.wait) {
			t.Errorf("%s: a debt of %v at 10 per second, want %v", name, -f.tokens, c.wait)
		}
	}
}
