package fairness

import "time"

// cluster is the state of the flows with one Key.Cluster. Clusters share the controller, but each
// has its own limits and baselines, and is rated separately, so that healthy clusters do not hide a
// slow one.
type cluster struct {
	id          uint64
	flows       int
	queuedBytes int
	stats       Stats
	baselines   [classes]baseline

	guards guards
	// nearGuardUntil is when the guard of an overlapping cluster ends, as of nearGuardChecked.
	nearGuardUntil, nearGuardChecked time.Duration

	// The other fields cover the current period: the cost per second of all flows, the samples of
	// the steady and the other light flows, and the lightest flow that had slow requests.
	rate          float64
	steady, loose samples
	victim        *flow
}

func (s *Scheduler) clusterLocked(id uint64) *cluster {
	c := s.clusters[id]
	if c == nil {
		c = &cluster{id: id, nearGuardChecked: -period}
		s.clusters[id] = c
	}
	return c
}

// overlap reports whether two different clusters have a machine in common.
func (s *Scheduler) overlap(a, b uint64) bool { return s.cfg.Overlap == nil || s.cfg.Overlap(a, b) }

// judge rates the cluster's samples. victim is the flow that the Report names, or nil.
func (c *cluster) judge() (r Report, victim *flow) {
	steady, loose, victim := c.steady, c.loose, c.victim
	switch {
	case 2*loose.starvedRenewals > loose.renewals && (victim == nil || victim.rate > modestRate):
		return Report{Verdict: Starved, Cluster: c.id}, nil
	case steady.overloaded*overloadDivisor > steady.all:
		r.Verdict = Overloaded
	case 2*loose.starved > loose.all:
		r.Verdict = Starved
	case steady.slow*tailDivisor > steady.all:
		r.Verdict = Slow
	case steady.all+loose.all+loose.renewals > 0:
		return Report{Verdict: Good}, nil
	default:
		return Report{}, nil
	}
	r.Cluster, r.User, r.Rate = c.id, victim.key.User, victim.rate
	return r, victim
}
