package admission

import (
	"context"
	"runtime"
	"time"

	"github.com/kvorum/kvorum/internal/kv/auth"
)

// A password check occupies a CPU for about 50 ms, so more checks than CPUs only delay each other
// and all requests. Each cluster can always run one, because a tenant chooses its own bcrypt cost.

// passwords holds the password checks of a cluster. Cluster.mu guards it.
type passwords struct {
	running int
	queue   queue
}

// BeginPasswordCheck implements auth.AdmitPassword. Each pair of host and user takes its turn. The
// user is not authenticated yet, so the name alone would let any host delay that user's logins.
func (c *Cluster) BeginPasswordCheck(ctx context.Context, hash []byte) (end func(), err error) {
	who := Principal{User: string(hash), Host: auth.CallerFrom(ctx).Client.Addr.Addr()}
	t, p := &Ticket{principal: who, cost: 1, at: time.Now()}, &c.passwords
	c.mu.Lock()
	defer c.mu.Unlock()
	if p.queue.head() == nil && c.takePasswordCPULocked() {
		return c.endPasswordCheck, nil
	}
	// The waiting checks may take half of the memory for requests. A client that has none waiting
	// may exceed that, so that one client cannot lock out the others.
	limit := min(c.Budgets.Requests.Limit()/2/waiterBytes/c.passwordClusters.Load(), maxFlows)
	if p.queue.ends[t.lane()] <= p.queue.now {
		limit += limit / reserveShare
	}
	if int64(len(p.queue.waiters)) >= limit {
		c.stats.Rejected++
		return nil, auth.ErrBusy
	}
	_ = c.enqueueLocked(&p.queue, t) // always ErrWait
	c.mu.Unlock()
	select {
	case <-t.waiter.ready:
	case <-ctx.Done():
	}
	c.mu.Lock()
	if t.waiter.queue != nil {
		c.abandonLocked(t)
		return nil, context.Cause(ctx)
	}
	return c.endPasswordCheck, nil
}

// takePasswordCPULocked starts a check if the cluster uses less than its share of the CPUs. Half of
// them are left to requests while any client is active.
func (c *Cluster) takePasswordCPULocked() bool {
	p, cpus := &c.passwords, runtime.GOMAXPROCS(0)
	if p.running == 0 {
		c.passwordClusters.Add(1)
	} else if len(c.activeIDs(time.Now())) > 0 {
		cpus /= 2
	}
	if p.running*int(c.passwordClusters.Load()) >= cpus {
		return false
	}
	p.running++
	return true
}

func (c *Cluster) endPasswordCheck() {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := &c.passwords
	if p.running--; p.running == 0 {
		c.passwordClusters.Add(-1)
	}
	for w := p.queue.head(); w != nil && c.takePasswordCPULocked(); w = p.queue.head() {
		c.startLocked(w)
	}
}
