package latency

import (
	"cmp"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/traffic"
	"github.com/kvorum/kvorum/replica/group"
)

// This file splits the latency of requests. A member measures how long its requests took, but not
// which peer they waited for: that would need a clock reading and a message for each stage. The
// split is derived instead from what all members have measured in the same interval.
//
//	write  round trip to the leader + the quorum's slowest (round trip + sync) + apply
//	read   round trip to the leader + the quorum's slowest round trip + reading the database
//
// What remains of the measured latency is queueing. All durations are in milliseconds.

const intervalSeconds = int64(traffic.Interval / time.Second)

// MemberTimes is what one member has recorded in a time range.
type MemberTimes struct {
	id   group.MemberID
	name string
	// stages is keyed by StageSample.Start. It is empty if the member has not reported.
	stages  map[int64]*StageSample
	timings []traffic.Timings
	// pauses and elections are those of stages.
	pauses    []Pause
	elections []traffic.Span
}

// interval is the cluster during one traffic.Interval.
type interval struct {
	start   int64
	members []*MemberTimes
}

// peerLink is the link between two members, with the lower ID first.
type peerLink [2]group.MemberID

func linkBetween(a, b group.MemberID) peerLink { return peerLink{min(a, b), max(a, b)} }

// path is the critical path of one kind of request at one member.
type path struct {
	network, disk float64
	// peakNetwork is like network, for the time in the interval at which the links were slowest.
	peakNetwork float64
	// busy is the fraction of the time for which the path's disk was syncing.
	busy float64
	// disks and links are on the path, or were avoided only because they are even slower.
	disks []group.MemberID
	links []peerLink
	// incomplete is set if a measurement is missing, so that the real path may be longer.
	incomplete bool
}

func (in interval) member(id group.MemberID) *MemberTimes {
	for _, m := range in.members {
		if m.id == id {
			return m
		}
	}
	return &MemberTimes{id: id, name: id.String()} // it has been removed since
}

// sample returns nil if the member was not running or has not reported.
func (in interval) sample(id group.MemberID) *StageSample { return in.member(id).stages[in.start] }

// syncs returns the syncs of a member, whose Count is 0 if they are unknown. Members sample at
// different moments, so the sync for a lone write can be in an adjacent interval.
func (in interval) syncs(id group.MemberID) StageTime {
	stages := in.member(id).stages
	if stages[in.start] == nil { // the disk may have been different before a restart
		return StageTime{}
	}
	for _, offset := range []int64{0, intervalSeconds, -intervalSeconds} {
		s := stages[in.start+offset]
		if s != nil && s.Sync.Count > 0 {
			return s.Sync
		}
	}
	return StageTime{}
}

// roundTrips describes the round-trip times of a link. They are 0 if they are unknown.
type roundTrips struct {
	// peak exceeds mean if a fault begins or ends within the interval.
	mean, peak float64
	best       float64
}

// roundTrip combines the measurements of both ends of a link. The lower value counts, because a
// busy CPU can only add to a measurement.
func (in interval) roundTrip(l peerLink) (r roundTrips) {
	for end, id := range l {
		s := in.sample(id)
		if s == nil {
			continue
		}
		for _, t := range s.Links {
			if t.Peer == l[1-end] && t.RoundTrip.Count > 0 {
				r.mean = lowerKnown(r.mean, t.RoundTrip.mean())
				r.peak = lowerKnown(r.peak, max(float64(t.Peak), t.RoundTrip.mean()))
				r.best = lowerKnown(r.best, float64(t.Best))
			}
		}
	}
	return r
}

// lowerKnown returns the lower of two durations, of which 0 is unknown.
func lowerKnown(a, b float64) float64 { return min(cmp.Or(a, b), cmp.Or(b, a)) }

// criticalPath returns what a request at a member waits for until a quorum has confirmed it.
func (in interval) criticalPath(at group.MemberID, kind traffic.Kind, seconds float64) path {
	own := in.sample(at)
	if own == nil || own.Leader == 0 {
		return path{incomplete: true}
	}
	votes, quorum := in.votes(own.Leader, at, kind, seconds)
	var p path
	if len(votes) > 0 {
		slices.SortStableFunc(votes, func(a, b path) int {
			return cmp.Compare(a.network+a.disk, b.network+b.disk)
		})
		// One slow follower of three is not on the path. Two are both to blame.
		needed := votes[min(quorum, len(votes))-1:]
		p = needed[0]
		p.peakNetwork = quorumPeak(votes, quorum)
		for _, slower := range needed[1:] {
			p.disks, p.links = append(p.disks, slower.disks...), append(p.links, slower.links...)
		}
	}
	p.incomplete = len(votes) < quorum ||
		slices.ContainsFunc(votes, func(v path) bool { return v.incomplete })
	// A member applies an entry only after its own sync, even if the others have committed it.
	local := in.diskPath(at, seconds)
	if kind == traffic.Write && local.disk > p.network+p.disk {
		local.incomplete, local.peakNetwork = p.incomplete, p.peakNetwork
		p = local
	}
	if at != own.Leader {
		l := linkBetween(at, own.Leader)
		in.addLink(&p, l)
		p.incomplete = p.incomplete || in.roundTrip(l).mean == 0
	}
	return p
}

// quorumPeak returns the quorum's peakNetwork, which another voter than usual may determine.
func quorumPeak(votes []path, quorum int) float64 {
	var peaks []float64
	for _, v := range votes {
		peaks = append(peaks, v.peakNetwork)
	}
	slices.Sort(peaks)
	return peaks[min(quorum, len(peaks))-1]
}

func (in interval) addLink(p *path, l peerLink) {
	took := in.roundTrip(l)
	// Requests meet a fault up to a pingInterval before the first ping does.
	next := interval{in.start + intervalSeconds, in.members}.roundTrip(l)
	p.network += took.mean
	p.peakNetwork += max(took.peak, next.peak)
	p.links = append(p.links, l)
}

// voters returns the voters as the sample's own member sees them, which may include itself.
func (s *StageSample) voters(own group.MemberID) []LinkTiming {
	self := LinkTiming{Peer: own, Learner: s.Learner, Connected: true}
	return slices.DeleteFunc(append([]LinkTiming{self}, s.Links...),
		func(l LinkTiming) bool { return l.Learner })
}

// votes returns the path to each voter's confirmation that is known, and the number required.
func (in interval) votes(
	leader, at group.MemberID, kind traffic.Kind, seconds float64,
) (votes []path, quorum int) {
	// If the leader has not reported, the serving member's view of the membership must do.
	viewer := leader
	if in.sample(leader) == nil {
		viewer = at
	}
	voters := in.sample(viewer).voters(viewer)
	quorum = len(voters)/2 + 1
	connected := 0
	var withoutDisk []path
	for _, v := range voters {
		if !v.Connected {
			continue
		}
		connected++
		var p path
		if kind == traffic.Write {
			p = in.diskPath(v.Peer, seconds)
			p.incomplete = in.syncs(v.Peer).Count == 0
		}
		// A follower that forms a quorum with the leader does not wait for its own acknowledgment
		// to travel; see core.MsgDurable.
		commitsEarly := kind == traffic.Write && v.Peer == at && quorum == 2
		if v.Peer != leader && !commitsEarly {
			l := linkBetween(leader, v.Peer)
			in.addLink(&p, l)
			if p.network == 0 {
				continue
			}
		}
		if p.incomplete {
			withoutDisk = append(withoutDisk, p)
		} else {
			votes = append(votes, p)
		}
	}
	// A write has waited at least for the link to a voter whose syncs are unknown.
	if len(votes) < quorum {
		votes = append(votes, withoutDisk...)
	}
	// With fewer voters than a quorum, a witness has voted, or the requests have failed.
	return votes, max(min(quorum, connected), 1)
}

func (in interval) diskPath(id group.MemberID, seconds float64) path {
	syncs := in.syncs(id)
	return path{disk: syncs.mean(), busy: busyShare(syncs, seconds), disks: []group.MemberID{id}}
}

func busyShare(t StageTime, seconds float64) float64 {
	return min(float64(t.Total)/(1000*seconds), 1)
}

// split divides the mean latency of one kind of request at a member.
func (in interval) split(
	at group.MemberID, kind traffic.Kind, timings *traffic.Timings,
) (Split, path) {
	t := timings.Kinds[kind]
	mean := func(total float32) float64 { return float64(total / t.Count) }
	s := Split{Requests: float64(t.Count), Total: mean(t.Total)}
	s.Queueing, s.Apply = mean(t.Throttled), mean(t.Reading)
	left := max(s.Total-s.Queueing-s.Apply, 0)
	if t.Quorum == 0 {
		s.Queueing += left
		return s, path{}
	}
	p := in.criticalPath(at, kind, timings.Seconds)
	var applies StageTime
	own := in.sample(at)
	if own != nil {
		applies = own.Apply
	}
	take := func(part *float64, want float64) {
		want = min(want, left)
		*part += want
		left -= want
	}
	// The estimates come from other moments than the requests, and can exceed the measurement.
	network, disk, apply := p.network*mean(t.Quorum), p.disk, 0.0
	if kind == traffic.Write {
		apply = applies.mean()
	}
	scale := 1.0
	estimate := network + disk + apply
	if estimate > left {
		scale = left / estimate
	}
	take(&s.Network, scale*network)
	take(&s.Disk, scale*disk)
	take(&s.Apply, scale*apply)
	// If a link was slow for only a part of the interval, the requests may all fall into that part.
	take(&s.Network, max(p.peakNetwork-p.network, 0)*mean(t.Quorum))
	// A request also waits for the sync and the apply that are in progress when it arrives. For a
	// read, those are the member's own, because it must first catch up with the read index.
	if kind != traffic.Write {
		local := in.diskPath(at, timings.Seconds)
		p.disk, p.busy, p.disks = local.disk*mean(t.Quorum), local.busy, local.disks
	}
	take(&s.Disk, p.disk*p.busy)
	take(&s.Apply, applies.mean()*busyShare(applies, timings.Seconds))
	if p.incomplete {
		s.Unknown = left
	} else {
		s.Queueing += left
	}
	return s, p
}
