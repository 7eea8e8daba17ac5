package fairness

import "time"

const (
	// period is the interval at which the share is adjusted. A flow's rates are moving averages in
	// which the latest period has the weight smoothing.
	period    = 50 * time.Millisecond
	smoothing = 0.25

	// A flow is light if it costs less than modestRate per second, or less than 1/lightFactor of
	// the heaviest flow. A light flow is steady once it has existed for steadyAge, if it sends
	// steadyRequests per second. The latency of a steady flow is kept below tailFactor times the
	// baseline; other light flows and all renewals tolerate looseLatency more.
	modestRate     = 1000
	lightFactor    = 2
	steadyAge      = 500 * time.Millisecond
	steadyRequests = 20
	tailFactor     = 1.5
	minTail        = time.Millisecond
	looseLatency   = 100 * time.Millisecond
	// costTime is the latency that a unit of cost explains.
	costTime = 20 * time.Microsecond

	// Throttling starts after overloadPeriods consecutive periods in which 1/overloadDivisor of the
	// light flows' requests were slow and took at least minOverload. A single stall of the disk
	// affects only one period.
	overloadPeriods = 2
	overloadDivisor = 4
	minOverload     = 4 * time.Millisecond
	// While throttling, a period is slow if more than 1/tailDivisor of those requests were slow.
	tailDivisor = 100

	// The share is at least modestRate, victimFactor times the rate of the flow that it protects,
	// and 1/peakDivisor of the member's load when throttling started. The last bound is what leaves
	// many equal flows alone. Throttling starts only if a flow exceeds the floor by startMargin.
	victimFactor = 1.5
	peakDivisor  = 20
	startMargin  = 4.0 / 3
	// A tenant does not choose its neighbors. Once a flood in another cluster has started
	// throttling, minNeighborShare therefore replaces the first and the last of those bounds for
	// the flows of that cluster.
	minNeighborShare = modestRate / 4
	// Each slow period multiplies the share by decrease, and each other period by increase. This
	// balances at one slow period in 35. Until the first slow period, recovery applies instead, so
	// that throttling ends quickly if the overload had another cause.
	decrease = 0.7
	increase = 1.01
	recovery = 1.05
	// keptRate is the fraction of its rate that a protected flow keeps while the share rises.
	keptRate = 0.9
	// Throttling ends when no request has been queued for holdTime, or no light flow has completed
	// a request for protectTime.
	holdTime    = time.Second
	protectTime = 2 * time.Second

	// The baseline is learned while each cluster's load is below quietRate. It is also learned once
	// the share has been at its floor for stuckTime, because the latency then has another cause.
	quietRate = 2 * modestRate
	stuckTime = time.Second
	// A member above quietRate notifies the others every busyInterval while there is a light flow.
	busyInterval = 4 * period
	// A period multiplies the baseline by baselineUp if it had a slower request, and otherwise by
	// baselineDown, or by baselineDrop if all requests took less than 1/dropDivisor of it.
	baselineUp   = 1.15
	baselineDown = 0.99
	baselineDrop = 0.9
	dropDivisor  = 8
)

// Verdict rates the latency of the light flows in one period.
type Verdict uint8

// The verdicts, from best to worst.
const (
	// Unknown means that no light flow completed a request.
	Unknown Verdict = iota
	Good
	// Slow means that the tail latency of steady flows is too high.
	Slow
	// Starved means that most requests of occasional flows or renewals are very slow.
	Starved
	// Overloaded means that many requests of steady flows are slow.
	Overloaded
)

// Report describes the light flows of one member in one period.
type Report struct {
	Verdict Verdict `json:"verdict"`
	// Cluster, User and Rate identify the lightest flow that had slow requests, with its cost per
	// second. User and Rate are zero if only renewals were slow.
	Cluster uint64  `json:"cluster,omitempty"`
	User    string  `json:"user,omitempty"`
	Rate    float64 `json:"rate,omitempty"`
	// Steady, if not nil, is the user of a steady light flow, or "" if it has none; see guard.go.
	Steady        *string `json:"steady,omitempty"`
	SteadyCluster uint64  `json:"steadyCluster,omitempty"`
	// Busy is set if the member has a load that would distort the baselines of the others.
	Busy bool `json:"busy,omitempty"`
}

// outranks reports whether r calls for more throttling than other. Of two slow flows, the lighter
// one counts: the heavier one may be the flood itself.
func (r Report) outranks(other Report) bool {
	if r.Verdict >= Slow && other.Verdict >= Slow && r.Rate != other.Rate {
		return r.Rate < other.Rate
	}
	return r.Verdict > other.Verdict
}

// Reply is a member's response to a Report.
type Reply struct {
	// Throttling is set if the member limits a flow, and Stuck if it cannot limit it further.
	Throttling bool `json:"throttling,omitempty"`
	Stuck      bool `json:"stuck,omitempty"`
}

// usage holds the measurements of a flow.
type usage struct {
	born, active time.Duration
	// rate and requestRate are moving averages of the cost and the requests per second.
	rate, requestRate float64
	// costPeak is the recent maximum of cost, and keyPeak that of keyCost, the part of cost that is
	// not from scans.
	costPeak, keyPeak float64
	// The other fields cover the current period.
	keyCost  float64
	cost     float64
	requests int
	samples
}

// samples counts completed requests by latency.
type samples struct {
	all, slow, overloaded, starved int
	renewals, starvedRenewals      int
}

// baseline estimates the latency of a class on an idle cluster. One period in 15 exceeds the
// estimate, so it includes the usual jitter of the disk and the network.
type baseline struct {
	tail    time.Duration
	learned bool          // otherwise, tail is three times the lowest latency so far
	longest time.Duration // in the current period
}

// controller adjusts the share. Scheduler.mu guards it.
type controller struct {
	adjusted time.Duration // end of the previous period
	// late is the longest delay of Tick in this period, and lateBefore in the previous one.
	late, lateBefore time.Duration
	guardedUntil     time.Duration // the latest end of any cluster's guard
	// steady is the lightest steady flow below modestRate, or nil. The other members were last
	// notified of one at guardSent.
	steady    *flow
	guardSent time.Duration

	share      float64 // 0 while not throttling
	floor      float64
	peak       float64 // load when throttling started
	flooding   uint64  // Key.Cluster of the heaviest flow at that time
	recovering bool    // no slow period since then
	floorSince time.Duration
	// protected is the flow that last had slow requests, if it is on this member. The share does
	// not apply to it but follows its rate, so that it can use the capacity that was freed for it.
	// protectedRate is its rate when the share was last at the floor.
	protected     *flow
	protectedRate float64
	streak        int           // consecutive periods of overload
	surgeSlow     int           // slow periods while the heaviest flow was ramping up
	lastLight     time.Duration // last period with a verdict

	heaviest Key
	remote   Report // the worst one received in this period
	// Other members count as throttling until peersThrottle, and as having a load that they could
	// throttle further until peersActing.
	peersThrottle, peersActing time.Duration
	busySent                   time.Duration // last Report with Busy
}

// observe records the latency of a completed request.
func (c *controller) observe(u *flow, class Class, latency time.Duration, o Outcome) {
	if !o.Served && !o.Overloaded {
		return
	}
	latency = max(latency-time.Duration(o.Cost-1)*costTime, time.Microsecond)
	if class == LocalRead {
		// Such a read waits for a CPU before the Scheduler sees it. Tick waits in the same way.
		latency += c.lateBefore
	}
	b := &u.cluster.baselines[class]
	if o.Served {
		b.longest = max(b.longest, latency)
		if !b.learned && (b.tail == 0 || 3*latency < b.tail) {
			b.tail = 3 * latency
		}
	}
	limit := max(time.Duration(tailFactor*float64(b.tail)), minTail)
	starved := o.Overloaded || latency > limit+looseLatency
	if class == Renewal {
		u.renewals++
		u.starvedRenewals += count(starved)
		return
	}
	u.all++
	u.slow += count(starved || latency > limit)
	u.overloaded += count(starved || latency > max(limit, minOverload))
	u.starved += count(starved)
}

// load summarizes all flows at the end of a period.
type load struct {
	total    float64 // cost per second in this period
	busiest  float64 // the part of total that belongs to the busiest cluster
	heaviest *flow   // nil if there are no flows
	held     bool    // a heavy flow had queued requests recently
}

// adjustLocked ends a period.
func (s *Scheduler) adjustLocked(now time.Duration) (report Report, send bool) {
	l := s.measureLocked(now)
	local, victim := s.judgeLocked(now, l)
	worst := local
	if s.remote.outranks(local) {
		worst, victim = s.remote, nil
	}
	if worst.Verdict >= Slow && victim != s.protected {
		s.protected, s.protectedRate = victim, 0
	}
	if l.heaviest != nil {
		s.heaviest = l.heaviest.key
	}
	if !s.cfg.Disabled {
		s.control(now, worst, l)
	}
	calm := s.stuck(now) || s.share == 0 && l.busiest < quietRate && now >= s.peersActing
	for _, c := range s.clusters {
		c.learn(calm)
	}
	for _, f := range s.flows {
		heavy := s.share > 0 && f != s.protected &&
			(f.rate > s.shareOf(f) || f.heavy && now < f.heldUntil)
		if heavy && !f.heavy && f.limit == 0 {
			f.tokens, f.refilled = 0, now
		}
		f.heavy = heavy
	}
	s.adjusted, s.remote, s.lateBefore, s.late = now, Report{}, s.late, 0
	if s.steady != nil && now-s.guardSent >= guardInterval {
		local.Steady, local.SteadyCluster = &s.steady.key.User, s.steady.key.Cluster
		s.guardSent = now
	}
	if l.busiest >= quietRate && s.share == 0 && now < s.guardedUntil &&
		now-s.busySent >= busyInterval {
		local.Busy, s.busySent = true, now
	}
	urgent := local.Verdict >= Starved || local.Verdict == Slow && s.steady != nil
	awaited := local.Verdict != Unknown && now < s.peersThrottle
	return local, !s.cfg.Disabled && (urgent || awaited || local.Steady != nil || local.Busy)
}

// measureLocked updates the rates of all flows and removes the idle ones.
func (s *Scheduler) measureLocked(now time.Duration) (l load) {
	seconds := (now - s.adjusted).Seconds()
	for key, f := range s.flows {
		if f.requests > 0 || f.inFlight > 0 || f.queued() > 0 {
			f.active = now
		} else if idle := now - f.active; idle >= flowTTL &&
			(f.tokens >= 0 || idle >= maxDebt+limitBurst && f.hasRepaid(now)) {
			delete(s.flows, key)
			f.cluster.flows--
			f.rate = 0 // it may still be the protected flow
			continue
		}
		rate := f.cost / seconds
		f.rate = f.rate + smoothing*(rate-f.rate)
		f.requestRate += smoothing * (float64(f.requests)/seconds - f.requestRate)
		f.costPeak = max(f.cost, peakDecay*f.costPeak)
		f.keyPeak = max(f.keyCost, peakDecay*f.keyPeak)
		f.cost, f.keyCost, f.requests = 0, 0, 0
		l.total += rate
		f.cluster.rate += rate
		l.busiest = max(l.busiest, f.cluster.rate)
		l.held = l.held || f.heavy && now < f.heldUntil
		if l.heaviest == nil || f.rate > l.heaviest.rate {
			l.heaviest = f
		}
	}
	return l
}

// judgeLocked rates the latency of the light flows by the worst cluster, and resets all samples.
// victim is the flow that the Report names, or nil.
func (s *Scheduler) judgeLocked(now time.Duration, l load) (r Report, victim *flow) {
	s.steady = nil
	lightBelow := s.lightBelowLocked(l)
	for _, f := range s.flows {
		n, c := f.samples, f.cluster
		f.samples = samples{}
		c.loose.renewals += n.renewals
		c.loose.starvedRenewals += n.starvedRenewals
		if f.heavy || now < f.heldUntil || f.rate > lightBelow {
			continue
		}
		if now-f.born >= steadyAge && f.requestRate >= steadyRequests {
			c.steady.all += n.all
			c.steady.slow += n.slow
			c.steady.overloaded += n.overloaded
			if f.rate < modestRate && !s.cfg.Disabled {
				s.guardLocked(now, f.key)
				if s.steady == nil || f.rate < s.steady.rate {
					s.steady = f
				}
			}
		} else {
			c.loose.all += n.all
			c.loose.starved += n.starved
			n.slow = n.starved
		}
		if n.slow > 0 && (c.victim == nil || f.rate < c.victim.rate) {
			c.victim = f
		}
	}
	for _, c := range s.clusters {
		if own, f := c.judge(); own.outranks(r) {
			r, victim = own, f
		}
		c.rate, c.steady, c.loose, c.victim = 0, samples{}, samples{}, nil
	}
	return r, victim
}

// lightBelowLocked returns the highest rate of a light flow. The lightest flow always counts,
// because a heavier one may be on another member, or may be throttled to a similar rate.
func (s *Scheduler) lightBelowLocked(l load) float64 {
	if l.heaviest == nil {
		return 0
	}
	lightest := l.heaviest.rate
	for _, f := range s.flows {
		if f.all > 0 {
			lightest = min(lightest, f.rate)
		}
	}
	return max(modestRate, l.heaviest.rate/lightFactor, lightest)
}

// control starts, adjusts or ends throttling.
func (c *controller) control(now time.Duration, r Report, l load) {
	switch {
	case r.Verdict >= Starved:
		c.streak++
	case r.Verdict != Unknown || now-c.lastLight > protectTime:
		c.streak = 0
	}
	if r.Verdict != Unknown {
		c.lastLight = now
	}
	if c.share == 0 {
		c.start(now, r, l)
		return
	}
	switch {
	case now-c.lastLight > protectTime, !l.held && now-c.floorSince > holdTime:
		c.share = 0
	case r.Verdict >= Slow:
		c.floor = c.floorFor(r)
		c.share = max(c.share*decrease, c.floor)
		// Requests that were admitted before throttling started are still slow at first.
		c.recovering = c.recovering && c.streak > 1
	case c.protectedRate > modestRate && c.protected.rate < keptRate*c.protectedRate:
		// The flow's latency has become the baseline, but it is losing throughput to the others.
		c.share *= decrease
	case c.recovering:
		c.share *= recovery
	default:
		c.share *= increase
	}
	if c.share > 0 && c.protected != nil {
		if least := max(c.floor, victimFactor*c.protected.rate); c.share <= least {
			c.share, c.protectedRate = least, c.protected.rate
		}
	}
	if c.share > c.floor/decrease && l.held {
		c.floorSince = now
	}
}

// start begins throttling if one flow stands out, and either the overload has lasted or the flow
// causes slow requests while it ramps up.
func (c *controller) start(now time.Duration, r Report, l load) {
	floor := floorOf(r, l.total)
	switch {
	case l.heaviest == nil || l.heaviest.limit > 0 || now >= l.heaviest.heldUntil:
		c.surgeSlow = 0
	case r.Verdict == Overloaded:
		c.surgeSlow = overloadPeriods
	case r.Verdict == Slow:
		c.surgeSlow++
	}
	if r.Verdict < Slow || max(c.streak, c.surgeSlow) < overloadPeriods || l.heaviest == nil ||
		l.heaviest.rate < startMargin*floor {
		return
	}
	c.surgeSlow, c.peak, c.flooding = 0, l.total, l.heaviest.key.Cluster
	c.floor = c.floorFor(r)
	c.share, c.floorSince, c.recovering = c.floor, now, true
	if r.Verdict == Starved {
		c.share, c.recovering = max(floor, l.heaviest.rate/2), false
	}
}

// floorFor returns the lowest share while the flow that r names is slow.
func (c *controller) floorFor(r Report) float64 {
	if r.Cluster != c.flooding {
		return max(minNeighborShare, victimFactor*r.Rate)
	}
	return floorOf(r, c.peak)
}

// shareOf returns the share that applies to f while throttling.
func (c *controller) shareOf(f *flow) float64 {
	if f.key.Cluster == c.flooding {
		return c.share
	}
	return max(c.share, floorOf(Report{}, c.peak))
}

func floorOf(r Report, peak float64) float64 {
	return max(modestRate, victimFactor*r.Rate, peak/peakDivisor)
}

// stuck reports whether the share has been at or near its floor for stuckTime.
func (c *controller) stuck(now time.Duration) bool {
	return c.share > 0 && now-c.floorSince >= stuckTime
}

// learn moves the baselines toward the latencies of this period, if it was calm. Otherwise a flood
// explains them.
func (c *cluster) learn(calm bool) {
	for i := range c.baselines {
		b := &c.baselines[i]
		if calm && b.longest > 0 {
			step := baselineDown
			if b.longest > b.tail {
				step = baselineUp
			} else if b.longest < b.tail/dropDivisor {
				step = baselineDrop
			}
			b.tail, b.learned = time.Duration(float64(b.tail)*step)+1, true
		}
		b.longest = 0
	}
}

// Receive takes another member's Report into account.
func (s *Scheduler) Receive(now time.Duration, r Report) Reply {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.Busy {
		s.peersActing = now + 2*busyInterval
	}
	if r.Steady != nil && !s.cfg.Disabled {
		key := Key{Cluster: r.SteadyCluster, User: *r.Steady}
		if key.User == "" {
			key.API = remoteHost
		}
		s.guardLocked(now, key)
	}
	if len(s.flows) > 0 && r.outranks(s.remote) && s.mayHaveCausedLocked(r) {
		s.remote = r
	}
	return Reply{Throttling: s.share > 0, Stuck: s.stuck(now)}
}

// mayHaveCausedLocked reports whether the heaviest local flow can explain another member's Report.
func (s *Scheduler) mayHaveCausedLocked(r Report) bool {
	if r.Cluster != s.heaviest.Cluster {
		return s.overlap(r.Cluster, s.heaviest.Cluster)
	}
	// A user's light load on one member is no reason to limit that user on another.
	return r.User == "" || r.User != s.heaviest.User
}

// Replied records another member's Reply to a Report.
func (s *Scheduler) Replied(now time.Duration, r Reply) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.Throttling {
		s.peersThrottle = now + protectTime
		if !r.Stuck {
			s.peersActing = now + 2*busyInterval
		}
	}
}

func count(b bool) int {
	if b {
		return 1
	}
	return 0
}
