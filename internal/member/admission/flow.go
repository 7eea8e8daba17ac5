package admission

import "time"

const (
	// activeTime is how long a client counts as active after a request.
	activeTime = 5 * time.Second
	// maxFlows limits the clients that a cluster distinguishes. Hosts may take half of them.
	// Further clients share one flow without a rate limit, unless a limit names them.
	maxFlows = 4096
	// smoothing is the weight of a new sample in a moving average.
	smoothing = 0.25
)

// flow is the state of one client. Cluster.mu guards it.
type flow struct {
	client Principal
	id     uint64
	open   int // requests between Admit and Done
	// usedAt is the time of the last request, and announcedAt that of the last one that the
	// controller was notified of.
	usedAt, announcedAt time.Time
	scanCost            float64 // moving average; 0 until a scan has completed

	bucket bucket
	shares [classes]share
	delay  delay
}

// joinFlow sets the flow and the estimated cost of a new request.
func (c *Cluster) joinFlow(t *Ticket) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := c.flowLocked(t.principal.client(), t.at)
	f.open++
	if t.flow, f.usedAt = f, t.at; t.class() == scans {
		if t.cost = max(t.cost, f.scanCost); f.scanCost == 0 {
			t.cost = max(t.cost, minWindow/2)
		}
	}
	id, announced := f.id, &f.announcedAt
	if t.Kind == Renewal { // leases need protection even from their own client
		id, announced = renewalsID, &c.renewedAt
	}
	if !t.Exempt && t.at.Sub(*announced) >= peerInterval {
		*announced = t.at
		c.noteActive(&c.local, id, t.at)
	}
}

func (c *Cluster) flowLocked(client Principal, now time.Time) *flow {
	if f := c.flows[client]; f != nil {
		return f
	}
	rate, named := c.cfg.Fairness.Limits[client.User]
	if !named {
		if n := len(c.flows); n >= maxFlows || client.User == "" && n >= maxFlows/2 {
			return &c.overflow
		}
		rate = c.cfg.Fairness.DefaultLimit
	}
	f := &flow{
		client: client, id: client.id(), bucket: bucket{rate: rate, tokens: rate, refilledAt: now},
	}
	c.flows[client] = f
	return f
}

// leave undoes joinFlow.
func (f *flow) leave(t *Ticket, o Outcome) {
	f.open--
	if f.usedAt = o.At; t.class() == scans && o.Cost > 0 {
		f.scanCost = max(o.Cost, f.scanCost+smoothing*(o.Cost-f.scanCost))
	}
}

// expireFlows removes the flows of the clients that are inactive and have no debt.
func (c *Cluster) expireFlows(now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for client, f := range c.flows {
		if f.open == 0 && now.Sub(f.usedAt) >= activeTime && f.bucket.refill(now) >= 0 {
			delete(c.flows, client)
		}
	}
}
