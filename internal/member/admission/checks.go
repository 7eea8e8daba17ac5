package admission

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/cluster/traffic"
	"github.com/kvorum/kvorum/internal/kv/auth"
)

var (
	// ErrThrottled is returned, wrapped, for a request that was rejected after or instead of a
	// wait.
	ErrThrottled = errors.New("too many requests")
	// ErrWait is returned by Admit for a request that must call Ticket.Wait before it starts.
	ErrWait = errors.New("the request must wait for admission")
)

// check is one condition for starting a request. Its state belongs in Cluster if each cluster has
// its own limit, and in Controller if all share one.
type check struct {
	// admit returns nil, ErrWait or the reason for a rejection. It must not block.
	admit func(*Cluster, *Ticket) error
	// wait completes the check after ErrWait.
	wait func(*Cluster, context.Context, *Ticket) error
	// releaseLocked, if set, is called when any request ends, even one that did not pass the check.
	releaseLocked func(*Cluster, *Ticket, Outcome)
	// shortage is the reason for a wait, for the health finding. It is empty if wait only does work
	// that is too slow for admit.
	shortage string
}

// The shortages that fair scheduling responds to.
const (
	cpuShort      = "CPU time is short"
	proposalsFull = "the queue of Raft proposals is full"
)

const rateLimitReached = "its limit in --user-rate-limits is reached"

// checks lists the checks in their order. Those that reject come before those that share the
// member's capacity, so that a request holds no capacity while it waits for a limit of its own.
var checks = []check{
	{admit: (*Cluster).admitAudit},
	// This check rejects nothing. It sets the class and the cost that the later ones use.
	{admit: (*Cluster).sizeRange, wait: (*Cluster).sizeRangeOnDisk},
	{admit: (*Cluster).admitLease, releaseLocked: (*Cluster).releaseLeaseLocked},
	{
		admit: (*Cluster).admitRate, wait: (*Cluster).awaitRate,
		releaseLocked: (*Cluster).settleRateLocked,
		shortage:      rateLimitReached,
	},
	{admit: (*Cluster).admitHistory, wait: (*Cluster).checkHistory},
	{admit: (*Cluster).admitGrowth, wait: (*Cluster).awaitGrowth, shortage: "memory is short"},
	{admit: (*Cluster).admitLeasedPut, wait: (*Cluster).checkLeasedPut},
	{
		admit: (*Cluster).admitResource, wait: (*Cluster).awaitProposal,
		releaseLocked: (*Cluster).releaseResourceLocked, shortage: resourceBusy,
	},
	{
		admit: (*Cluster).admitCPU, wait: (*Cluster).awaitTurn,
		releaseLocked: (*Cluster).releaseCPULocked, shortage: cpuShort,
	},
	{
		admit: (*Cluster).admitProposal, wait: (*Cluster).awaitProposal,
		releaseLocked: (*Cluster).releaseProposalLocked, shortage: proposalsFull,
	},
	// This check follows the queues, in which the free space would change.
	{
		admit: (*Cluster).admitSpace, wait: (*Cluster).checkSpace,
		releaseLocked: (*Cluster).releaseSpaceLocked,
	},
	{
		admit: (*Cluster).admitDisk, wait: (*Cluster).awaitDisk,
		releaseLocked: (*Cluster).releaseDiskLocked,
	},
	// This check is last, because its reservation lasts only until the next measurement.
	{admit: (*Cluster).admitDelete, wait: (*Cluster).checkDelete},
}

func (c *Cluster) admitAudit(t *Ticket) error {
	if t.flow == nil {
		return nil
	}
	return c.member.Audit(t.Message, t.Kind == Write)
}

// Kind is the kind of a request.
type Kind uint8

// The kinds of requests.
const (
	Write     Kind = iota
	Read           // linearizable
	LocalRead      // serializable
	Renewal        // of a lease; it never waits
)

// Request describes a request to Admit.
type Request struct {
	Caller *auth.Caller
	// User is "" if the caller has not been authenticated.
	User string
	// Message is nil for a read outside of etcd's key-value API. Rate limits do not cover those.
	Message proto.Message
	Kind    Kind
	// Size is the work that is known in advance. Scan is set for a request on a key range, most of
	// whose cost is known only afterward.
	Size traffic.Size
	Scan bool
	// Exempt is set for administration and health checks, which are charged but never queued.
	Exempt bool
}

func (r *Request) mayQueue() bool { return !r.Exempt && r.Kind != Renewal }

// Outcome describes a finished request.
type Outcome struct {
	At time.Time
	// Cost is the actual cost, or 0 if the request failed.
	Cost float64
}

// Ticket represents a request from Admit until Done. It must not be copied after Admit, and is not
// safe for concurrent use.
type Ticket struct {
	Request
	cluster   *Cluster // nil after Done, and for the member's own requests
	principal Principal
	flow      *flow     // nil if the request has no client
	cost      float64   // estimated
	next      int       // index of the first check that the request has not passed
	at        time.Time // when the request arrived, or last ended a wait
	waited    time.Duration
	delayed   bool
	limited   bool // delayed by a rate limit
	yielding  bool
	waiter    *waiter // of the latest queue, or nil
	// reservedBytes is the space that Member.Shares has reserved.
	reservedBytes int64
	// diskBytes is the space that Member.Disk has reserved.
	diskBytes int64

	// What the request holds. Cluster.mu guards these fields.
	tokens        float64
	inWindow      int
	proposedBytes int64
	limitedBytes  int
	claim         *leaseClaim
	resource      *share
	inResource    int
}

// Admit runs the checks for t.Request without blocking. It returns nil, ErrWait or the reason for a
// rejection. Ticket.Done must follow in every case.
func (c *Cluster) Admit(t *Ticket) error {
	if t.Caller.IsInternal() {
		return nil
	}
	t.cluster, t.at, t.cost = c, time.Now(), t.Size.Cost
	if client := t.Caller.Client; client.API != auth.NoAPI {
		t.principal = principalOf(c.id, t.User, client)
		c.joinFlow(t)
	}
	return t.advance()
}

func (t *Ticket) advance() error {
	for ; t.next < len(checks); t.next++ {
		if err := checks[t.next].admit(t.cluster, t); err != nil {
			return err
		}
	}
	return nil
}

// Wait completes the checks after ErrWait. It returns nil or the reason for a rejection.
func (t *Ticket) Wait(ctx context.Context) error {
	for {
		check, since := &checks[t.next], t.at
		err := check.wait(t.cluster, ctx, t)
		if t.at = time.Now(); check.shortage != "" {
			t.waited, t.delayed = t.waited+t.at.Sub(since), true
			t.limited = t.limited || check.shortage == rateLimitReached
			t.cluster.noteDelay(t, check.shortage, since)
		}
		if err != nil {
			return err
		}
		t.next++
		if err = t.advance(); !errors.Is(err, ErrWait) {
			return err
		}
	}
}

// Waited returns the time for which a shortage has delayed the request, and whether one has.
func (t *Ticket) Waited() (time.Duration, bool) { return t.waited, t.delayed }

// RateLimited reports whether a configured rate limit has delayed the request.
func (t *Ticket) RateLimited() bool { return t.limited }

// Latency returns the time since the request was admitted. ok is false if that does not reflect the
// member's load, because the request is a scan or was delayed.
func (t *Ticket) Latency(now time.Time) (took time.Duration, ok bool) {
	return now.Sub(t.at), t.flow != nil && !t.Scan && !t.delayed
}

// Done ends a request, which may still be queued. Further calls do nothing.
func (t *Ticket) Done(o Outcome) {
	c := t.cluster
	if c == nil {
		return
	}
	t.cluster = nil
	c.mu.Lock()
	defer c.mu.Unlock()
	c.abandonLocked(t)
	if t.flow != nil {
		t.flow.leave(t, o)
	}
	for i := range checks {
		if release := checks[i].releaseLocked; release != nil {
			release(c, t, o)
		}
	}
}
