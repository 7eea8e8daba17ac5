package monitor

import (
	"time"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

const (
	// probeInterval is the time between two probes of a link that shows no sign of a problem.
	probeInterval = time.Minute
	// pingMaxAge is how long a ping from a peer shows that the peer is running.
	pingMaxAge = 5 * pingInterval / 2
	// pingTransit is how long after a peer's exit its last ping can still arrive.
	pingTransit = time.Second
)

// link decides when the path to one peer is probed, and what the results mean. It performs no I/O.
type link struct {
	last linkSample
	// failingSince is the end of the first in a series of probes that could not connect, or zero.
	failingSince time.Time
	// problem has no Peer. It is zero if the link works, or if the peer may be down.
	problem health.Link
}

// linkSample is what a member has observed about a peer in one round.
type linkSample struct {
	// connection identifies the state of the message stream to the peer.
	connection connection
	// responded is set if the peer has just responded on an existing connection. pinged is when the
	// peer's latest ping arrived. Both precede the probe.
	responded bool
	pinged    time.Time
	// probe ended at probed.
	probe  netutil.ProbeResult
	probed time.Time
}

type connection struct {
	active      bool
	disconnects uint64
}

// needsProbe reports whether to probe now. A probe opens a connection, so an idle member avoids it.
func (l *link) needsProbe(c connection, now time.Time) bool {
	elapsed := now.Sub(l.last.probed)
	// Round removes the monotonic reading, so the two differ if the clock has been set.
	clockStep := now.Round(0).Sub(l.last.probed.Round(0)) - elapsed
	return elapsed >= probeInterval || clockStep.Abs() > netutil.MaxClockSkew ||
		// Lost packets break the stream, which then reconnects without an error.
		c != l.last.connection || !c.active ||
		!l.failingSince.IsZero() || l.problem != health.Link{}
}

// record evaluates a probe.
func (l *link) record(s linkSample) {
	if s.probe.Outcome != netutil.ConnectFailed || s.connection != l.last.connection {
		l.failingSince = time.Time{} // the peer may have restarted between two probes
	}
	// A reported skew stays until the clocks may agree, so that one near the limit does not flap.
	skewLimit := netutil.MaxClockSkew
	if l.problem.ClockOffset != 0 {
		skewLimit = 0
	}
	l.last = s
	l.problem = health.Link{Fault: l.fault(s)}
	if l.problem.Fault != "" && s.probe.Err != nil {
		l.problem.Error = textutil.OneLine(s.probe.Err.Error())
	}
	if s.probe.Clock.Exceeds(skewLimit) {
		l.problem.ClockOffset = s.probe.Clock.Estimate
	}
	if s.probe.Outcome == netutil.ConnectFailed && l.failingSince.IsZero() {
		l.failingSince = s.probed
	}
}

func (l *link) fault(s linkSample) health.Code {
	// A peer that is down accepts no connections either. The network is the cause only if the peer
	// has shown between two failures that it is running.
	pinged := s.pinged.Sub(l.failingSince) > pingTransit && s.probed.Sub(s.pinged) < pingMaxAge
	switch {
	case s.probe.Outcome == netutil.LargePacketsLost:
		return health.LargePacketsLost
	case l.failingSince.IsZero(), !pinged && !s.responded:
		return ""
	case s.connection.active:
		return health.PeerPortClosed
	}
	return health.OneWayLink
}
