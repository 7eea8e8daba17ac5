package admission

import (
	"context"

	"github.com/kvorum/kvorum/internal/util/budget"
)

// The replica's queue of proposals is first in, first out, and rejects a write when it is full.
// Writes beyond what the replica can send at once therefore wait here instead.

const (
	// maxProposedBytes is twice what a replica keeps in flight, so its next batches are always
	// ready.
	maxProposedBytes = 16 << 20
	// proposalBytes is added to the size of each write, and limits their number.
	proposalBytes = 256
)

// proposals holds the writes in flight of a cluster. Cluster.mu guards it.
type proposals struct {
	bytes, maxBytes int64
	queue           queue
}

func (p *proposals) add(t *Ticket) {
	t.proposedBytes = int64(t.Size.Bytes + proposalBytes)
	p.bytes += t.proposedBytes
}

func (c *Cluster) admitProposal(t *Ticket) error {
	if t.Kind != Write || !t.mayQueue() || c.cfg.Fairness.Disabled {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	p := &c.proposals
	if p.bytes >= p.maxBytes {
		return c.enqueueLocked(&p.queue, t)
	}
	p.add(t)
	return nil
}

// awaitProposal limits the wait, because the queue barely moves while the cluster has no quorum.
func (c *Cluster) awaitProposal(ctx context.Context, t *Ticket) error {
	ctx, cancel := budget.LimitWait(ctx)
	defer cancel()
	return c.awaitTurn(ctx, t)
}

func (c *Cluster) releaseProposalLocked(t *Ticket, _ Outcome) {
	p := &c.proposals
	p.bytes -= t.proposedBytes
	for w := p.queue.head(); w != nil && p.bytes < p.maxBytes; w = p.queue.head() {
		p.add(w.ticket)
		c.startLocked(w)
	}
}
