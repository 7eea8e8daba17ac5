package admission

import (
	"context"
	"maps"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/command"
)

// A Kubernetes API server is one client, so the other checks cannot tell its resources apart. Once
// a write is proposed, nothing overtakes it on the network, on the disk or in the applier. A lease
// renewal therefore waits for all that a controller has in flight. Each resource gets a window that
// just keeps those stages busy, and the rest of its writes wait here.

const (
	// minResourceWindow is the window without any latency, in units of cost.
	minResourceWindow = 128
	// resourceBusy is the reason for a wait.
	resourceBusy = "one Kubernetes resource saturates the member"
)

// Shares is implemented by shares.Guard, which documents the methods.
type Shares interface {
	ResourceOf(req proto.Message) (keyPrefix string)
	TryReserve(costBytes int64) bool
	Reserve(ctx context.Context, req proto.Message, costBytes int64) error
	Release(costBytes int64)
	Predict(Forecast) (compacts bool, err error)
	LeasedKeyBytes() int64
}

// LeasedKeyMemory returns the memory that the Kubernetes objects with a lease may take, or 0 if
// there is no budget. Their keys stay in memory even if the index moves to disk. With the index's
// quarter and the buffers, a third of the usable memory ends just below the Throttling stage.
//
// As with the index, each member may use what the others leave, and at least an equal part.
func (c *Cluster) LeasedKeyMemory() int64 {
	total := c.Limits().UsableBytes / 3
	return max(total-c.othersLeasedBytes.Load(), total/max(c.leasingMembers.Load(), 1))
}

// sampleLeasedKeysLocked measures the inputs of LeasedKeyMemory.
func (c *Controller) sampleLeasedKeysLocked() {
	var total, members int64
	for m := range c.members {
		if bytes := m.leasedKeyBytes(); bytes > 0 {
			total += bytes
			members++
		}
	}
	c.leasingMembers.Store(members)
	for m := range c.members {
		m.othersLeasedBytes.Store(max(total-m.leasedKeyBytes(), 0))
	}
}

func (c *Cluster) leasedKeyBytes() int64 {
	if c.member.Shares == nil {
		return 0
	}
	return c.member.Shares.LeasedKeyBytes()
}

// resources holds the writes in flight of the Kubernetes resources. Cluster.mu guards it.
type resources struct {
	window   window // only its rate and its floor are used
	byPrefix map[string]*share
	queuedAt time.Time // when a write last had to wait
}

func (c *Cluster) admitResource(t *Ticket) error {
	if c.member.Shares == nil || t.Kind != Write || !t.mayQueue() || c.cfg.Fairness.Disabled {
		return nil
	}
	prefix := c.member.Shares.ResourceOf(t.Message)
	if prefix == "" {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	r, memory := &c.resources, c.Budgets.Requests
	t.resource = r.shareOf(prefix)
	// As in admitCPU, waiting must not cause rejections for lack of memory.
	if (t.resource.queue.head() != nil || !r.fits(t.resource, 0)) &&
		memory.Used() < memory.Limit() {
		r.queuedAt = t.at
		return c.enqueueLocked(&t.resource.queue, t)
	}
	t.enterResource()
	return nil
}

func (r *resources) shareOf(prefix string) *share {
	if s := r.byPrefix[prefix]; s != nil {
		return s
	}
	if r.byPrefix == nil {
		r.byPrefix = map[string]*share{}
	}
	if len(r.byPrefix) >= maxFlows {
		maps.DeleteFunc(r.byPrefix, func(_ string, s *share) bool { return s.inFlight == 0 })
	}
	// The prefix is part of a key of any size, whose sender has not been authorized yet.
	r.byPrefix[strings.Clone(prefix)] = new(share)
	return r.byPrefix[prefix]
}

// fits reports whether a resource may start a write that has waited for some time. The window
// grows with the round trip and with the wait, like that of Cluster.sizeLocked.
func (r *resources) fits(s *share, waited time.Duration) bool {
	size := minResourceWindow + 2*r.window.rate*r.window.floor.Seconds()
	return float64(s.inFlight) < size*(1+max(waited, 0).Seconds()/agingTime.Seconds())
}

// enterResource limits the cost of one write, so that two large ones can overlap their syncs.
func (t *Ticket) enterResource() {
	t.inResource = min(max(int(t.cost), 1), minResourceWindow/2)
	t.resource.inFlight += t.inResource
}

func (c *Cluster) releaseResourceLocked(t *Ticket, o Outcome) {
	if t.inResource == 0 {
		return
	}
	r, s := &c.resources, t.resource
	s.inFlight -= t.inResource
	if o.Cost > 0 {
		r.window.complete(t.inResource, o.At)
		// During a flood, a rising floor would admit more writes, which would raise it further.
		r.window.observe(o.At.Sub(t.at), o.At, o.At.Sub(r.queuedAt) >= activeTime)
	}
	for w := s.queue.head(); w != nil && r.fits(s, o.At.Sub(w.since)); w = s.queue.head() {
		w.ticket.enterResource()
		c.startLocked(w)
	}
}

// admitSpace reserves the space for a write, unless the database is nearly full.
func (c *Cluster) admitSpace(t *Ticket) error {
	if c.member.Shares == nil || t.Kind != Write {
		return nil
	}
	cost := command.Cost(t.Message)
	if cost > 0 && !c.member.Shares.TryReserve(cost) {
		return ErrWait
	}
	t.reservedBytes = cost
	return nil
}

func (c *Cluster) checkSpace(ctx context.Context, t *Ticket) error {
	if err := c.member.Authorize(ctx, *t.Caller, t.Message); err != nil {
		return err
	}
	cost := command.Cost(t.Message)
	if err := c.member.Shares.Reserve(ctx, t.Message, cost); err != nil {
		return err
	}
	t.reservedBytes = cost
	return nil
}

func (c *Cluster) releaseSpaceLocked(t *Ticket, _ Outcome) {
	if t.reservedBytes > 0 {
		c.member.Shares.Release(t.reservedBytes)
	}
}

// SetShares sets Member.Shares. It must precede Run and the first request.
func (c *Cluster) SetShares(s Shares) { c.member.Shares = s }
