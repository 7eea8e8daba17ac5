package monitor

import (
	"slices"

	"github.com/kvorum/kvorum/internal/member/traffic"
	"github.com/kvorum/kvorum/replica/group"
)

// This file finds the causes that stop requests for a while. A client that waits sends few further
// requests, so such an outage hardly shows in a mean.

// minOutage is the wait of one request, in milliseconds, from which an outage is reported.
const minOutage = 250

// addOutages adds the elections and the pauses that requests have waited for.
func (in interval) addOutages(found *findings, served []servedBy) {
	var allDelay float64
	for _, by := range served {
		delay := by.unexplainedDelay()
		allDelay += delay
		hasElection := in.anyNearby(by.memberTimes, func(s *stageSample) bool { return s.Election })
		if delay > 0 && hasElection {
			found.add(Culprit{Kind: LeaderElection}, evidence{delay: delay})
		}
	}
	for _, m := range in.members {
		took := in.pauseOf(m)
		if took == 0 {
			continue
		}
		// The requests for a paused member wait in its socket, where nothing times them.
		if in.hasClients(m) || (allDelay > 0 && in.wasNeeded(m.id, served)) {
			found.add(Culprit{Kind: PausedMember, Member: m.name},
				evidence{took: took, delay: max(allDelay, took)})
		}
	}
}

// unexplainedDelay returns the time that the requests have lost in none of the measured stages, or
// 0 if that does not matter.
func (by servedBy) unexplainedDelay() (delay float64) {
	for kind, s := range by.splits {
		if s.Requests == 0 {
			continue
		}
		t := by.Kinds[kind]
		mean := s.Queueing + s.Unknown - float64(t.Throttled)/s.Requests
		longest := float64(t.Longest) - s.Disk - s.Network - s.Apply
		if s.matters(mean) || longest >= minOutage {
			delay += max(mean*s.Requests, longest)
		}
	}
	return delay
}

// anyNearby reports whether a member has a matching sample in the interval or next to it. A request
// counts where it ends, and a sample is taken up to a rateInterval after an event.
func (in interval) anyNearby(m *memberTimes, matches func(*stageSample) bool) bool {
	for _, offset := range []int64{-intervalSeconds, 0, intervalSeconds} {
		if s := m.stages[in.start+offset]; s != nil && matches(s) {
			return true
		}
	}
	return false
}

// pauseOf returns the duration of a member's longest pause that overlaps the interval, or 0.
func (in interval) pauseOf(m *memberTimes) (took float64) {
	for _, p := range m.pauses {
		if p.overlaps(in.start) {
			took = max(took, float64(p.Took))
		}
	}
	return took
}

// hasClients reports whether a member has served requests in the interval or the previous one.
func (in interval) hasClients(m *memberTimes) bool {
	return slices.ContainsFunc(m.timings, func(t traffic.Timings) bool {
		age := in.start - t.Start.Unix()
		return (age == 0 || age == intervalSeconds) && t.Kinds != [traffic.Kinds]traffic.Timing{}
	})
}

// wasNeeded reports whether a paused member was the leader, or a voter without which the running
// ones were no quorum.
func (in interval) wasNeeded(id group.MemberID, served []servedBy) bool {
	return slices.ContainsFunc(served, func(by servedBy) bool {
		return in.anyNearby(by.memberTimes, func(view *stageSample) bool {
			if view.Start > in.start {
				return false
			}
			voters := view.voters(by.id)
			running := 0
			isVoter := false
			for _, v := range voters {
				isVoter = isVoter || v.Peer == id
				if v.Connected && in.pauseOf(in.member(v.Peer)) == 0 {
					running++
				}
			}
			return view.Leader == id || (isVoter && running <= len(voters)/2)
		})
	})
}
