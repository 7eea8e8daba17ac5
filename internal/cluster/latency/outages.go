package latency

import (
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/traffic"
	"github.com/kvorum/kvorum/replica/group"
)

// This file finds the causes that stop requests for a while. A client that waits sends few further
// requests, so such an outage hardly shows in a mean. It is found by the longest wait instead.

// DetectionTime is how long requests can wait for a silent leader before an election begins.
const DetectionTime = 2 * time.Second

// addOutages adds the elections and the pauses that requests have waited for.
func (in interval) addOutages(found *findings, served []servedBy) {
	for _, by := range served {
		// A member that resumes from a pause can miss its leader, although the others have one.
		if slices.ContainsFunc(by.elections, by.Stall.Overlaps) && by.pauseDuring(by.Stall) == 0 {
			found.add(Culprit{Kind: LeaderElection}, evidence{delay: by.Stall.Millis()})
		}
	}
	for _, m := range in.members {
		for _, p := range m.pauses {
			var delay float64
			// The requests for a paused member wait in its socket, where nothing times them.
			if m.hasClients(p.Span) {
				delay = p.common(in.span())
			}
			for _, by := range served {
				switch {
				case !in.wasNeeded(by, m.id, p.Span):
				case by.Stall.Overlaps(p.Span):
					delay = max(delay, by.Stall.Millis())
				default: // the requests that have waited may not have ended yet
					delay = max(delay, p.common(in.span()))
				}
			}
			if delay > 0 {
				found.add(Culprit{Kind: PausedMember, Member: m.name},
					evidence{took: p.Millis(), delay: delay})
			}
		}
	}
}

func (in interval) span() traffic.Span {
	start := time.Unix(in.start, 0)
	return traffic.SpanOf(start, start.Add(traffic.Interval))
}

// Pause is a time for which a process did not run. It can have begun up to a rateInterval earlier.
type Pause struct{ traffic.Span }

// common returns the milliseconds of a span that are in the pause.
func (p Pause) common(s traffic.Span) float64 {
	return float64(max(min(p.To, s.To)-max(p.From, s.From), 0))
}

// pauseDuring returns the duration of a member's longest pause that overlaps a span, or 0.
func (m *MemberTimes) pauseDuring(s traffic.Span) (took float64) {
	for _, p := range m.pauses {
		if p.Overlaps(s) {
			took = max(took, p.Millis())
		}
	}
	return took
}

// hasClients reports whether a member has served requests in an interval that overlaps a span.
func (m *MemberTimes) hasClients(s traffic.Span) bool {
	return slices.ContainsFunc(m.timings, func(t traffic.Timings) bool {
		return t.Kinds != [traffic.Kinds]traffic.Timing{} &&
			interval{start: t.Start.Unix()}.span().Overlaps(s)
	})
}

// wasNeeded reports whether the requests at one member have needed another during its pause: as the
// leader, or because the running voters were no quorum.
func (in interval) wasNeeded(at servedBy, paused group.MemberID, during traffic.Span) bool {
	began := time.UnixMilli(during.From).Truncate(traffic.Interval).Unix()
	views := []int64{began}
	if at.Stall.Overlaps(during) {
		// A sample has the last leader of its interval, who may already be the successor.
		views = append(views, began-intervalSeconds, in.start)
	}
	for _, start := range views {
		view := at.stages[start]
		if view == nil {
			continue
		}
		voters := view.voters(at.id)
		running := 0
		isVoter := false
		for _, v := range voters {
			isVoter = isVoter || v.Peer == paused
			if v.Connected && in.member(v.Peer).pauseDuring(during) == 0 {
				running++
			}
		}
		if view.Leader == paused || (isVoter && running <= len(voters)/2) {
			return true
		}
	}
	return false
}
