package fairness

import "time"

// The controller reacts only after requests have been slow. A flood that starts at full speed would
// delay every light request until then, and until its admitted requests have drained. While a
// steady light flow is active on any member, the other flows therefore have to ramp up.
const (
	// In one period, a flow may start requests on single keys that cost surgeCost, or surgeGrowth
	// times its recent peak. The peak decays by peakDecay in each period.
	surgeCost   = 200
	surgeGrowth = 1.3
	peakDecay   = 0.99
	// maxScanCost limits the estimated cost of a flow's scans in flight, of which one is always
	// allowed. firstScanCost is the estimate until the flow has completed a scan.
	maxScanCost   = 300
	firstScanCost = 150
	// A member with a steady light flow notifies the others every guardInterval, and they remember
	// the flow for guardTTL.
	guardInterval = 500 * time.Millisecond
	guardTTL      = 3 * guardInterval
)

// remoteHost is the Key.API that stands for any unauthenticated flow of another member.
const remoteHost = 255

// guards remembers a cluster's steady light flows. Two are enough for every flow to find one other
// than itself.
type guards [2]struct {
	key   Key
	until time.Duration
}

func (g *guards) add(now time.Duration, key Key) {
	slot := &g[0]
	if g[1].key == key || g[0].key != key && g[1].until < g[0].until {
		slot = &g[1]
	}
	slot.key, slot.until = key, now+guardTTL
}

func (g *guards) until() time.Duration { return max(g[0].until, g[1].until) }

// guardLocked records a steady light flow.
func (s *Scheduler) guardLocked(now time.Duration, key Key) {
	s.clusterLocked(key.Cluster).guards.add(now, key)
	s.guardedUntil = now + guardTTL
}

// holdsLocked reports whether a request must wait because its flow is surging next to a light flow.
func (s *Scheduler) holdsLocked(now time.Duration, f *flow, r Request) bool {
	if r.Scan {
		if f.scansInFlight < 1 || f.scansInFlight+f.scanCost <= maxScanCost {
			// One scan after another still takes a whole core, so next to another cluster they ramp
			// up too.
			return f.rate > modestRate && f.cost >= max(surgeCost, surgeGrowth*f.costPeak) &&
				s.isNearGuardLocked(now, f.cluster)
		}
	} else {
		allowed := max(surgeCost, surgeGrowth*f.keyPeak)
		if f.queues[0].Len() > 0 { // spread a backlog over the period
			allowed *= min(float64(now-s.adjusted+TickInterval)/float64(period), 1)
		}
		if f.keyCost < allowed {
			return false
		}
	}
	for _, g := range f.cluster.guards {
		if now < g.until && g.key != f.key {
			return true
		}
	}
	return s.isNearGuardLocked(now, f.cluster)
}

// isNearGuardLocked reports whether a cluster shares a machine with another one that has a steady
// light flow. It searches at most once in a period.
func (s *Scheduler) isNearGuardLocked(now time.Duration, c *cluster) bool {
	if now < s.guardedUntil && now >= c.nearGuardUntil && now-c.nearGuardChecked >= period {
		c.nearGuardChecked = now
		for _, other := range s.clusters {
			if until := other.guards.until(); other != c && until > max(now, c.nearGuardUntil) &&
				s.overlap(c.id, other.id) {
				c.nearGuardUntil = until
			}
		}
	}
	return now < c.nearGuardUntil
}
