package latency

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/traffic"
	"github.com/kvorum/kvorum/replica/group"
)

// This file decides what has made requests slow. A cause must pass two tests: requests have waited
// for it, and it was abnormal. A distant cluster and a busy one therefore have no cause.

// Durations are in milliseconds.
const (
	// A part of the latency matters if it is at least minPart and 1/partRatio of the latency, and
	// if the requests of one interval have lost minDelay in it, which one hiccup does not cause.
	minPart   = 5
	partRatio = 3
	minDelay  = 100
	// slowMeanSync is etcd's limit for the 99th percentile of syncs.
	slowMeanSync  = 10
	slowMeanApply = 50
	// A link is slow from slowRoundTrip, if it used to be slowerThanBefore times as fast, or if
	// another is slowerThanOthers times as fast. Links between regions differ by less.
	slowRoundTrip    = 10
	slowerThanBefore = 3
	slowerThanOthers = 10
	// A client lists too much from heavyListCost per second, which is about 16,000 keys, if the
	// database reads for it heavyListShare of the time or if requests queue behind it.
	heavyListCost  = 2000
	heavyListShare = 0.1
	// dominantShare is the part of the cluster's cost from which a client is to blame for queueing.
	dominantShare = 2.0 / 3
	// A disk or link that delays no request is noted from noteFactor times its limit.
	noteFactor = 2
	// episodeGap is the longest pause within one Cause.
	episodeGap = 2 * traffic.Interval
)

// CauseKind is the kind of a Cause.
type CauseKind string

// The kinds of causes.
const (
	SlowDisk        CauseKind = "slow_disk"
	SlowLink        CauseKind = "slow_link"
	SlowApply       CauseKind = "slow_apply"
	HeavyLists      CauseKind = "heavy_lists"
	ThrottledClient CauseKind = "throttled_client"
	LeaderElection  CauseKind = "leader_election"
	PausedMember    CauseKind = "paused_member"
)

// Cause is something that was abnormal for a period.
type Cause struct {
	Culprit
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
	// Delay is the time that all requests together have spent on the cause. For an election or a
	// pause, only the longest waits count.
	Delay float64 `json:"delay_seconds"`
	// Summary is a few words. Message adds the measurements of the worst interval.
	Summary string `json:"summary"`
	Message string `json:"message"`
	Remedy  string `json:"remedy"`

	evidence
}

// Culprit identifies a Cause.
type Culprit struct {
	Kind CauseKind `json:"kind"`
	// Member is a name. A SlowLink has a Peer too, unless all links of Member are slow. If all
	// measured links of the cluster are slow, it has neither.
	Member string `json:"member,omitempty"`
	Peer   string `json:"peer,omitempty"`
	// Client is zero if the cause is no client, or if the caller may not see that client.
	Client traffic.Identity `json:"client,omitzero"`
}

// evidence holds the measurements of one interval.
type evidence struct {
	// took is the duration of the slow operation, and usual that of a normal round trip.
	took, usual float64
	// unmeasuredLinks counts the links of the cluster whose round-trip time is unknown.
	unmeasuredLinks int
	// perSecond counts a client's lists, and share is their part of the cluster's cost.
	perSecond, share float64
	// delay is in milliseconds.
	delay float64
}

// findings holds the causes of one interval.
type findings []Cause

// add records a cause. Several members and kinds of requests can have waited for the same one.
func (f *findings) add(who Culprit, e evidence) {
	i := slices.IndexFunc(*f, func(c Cause) bool { return c.Culprit == who })
	if i < 0 {
		*f = append(*f, Cause{Culprit: who, evidence: e})
		return
	}
	(*f)[i].delay += e.delay
}

// matters reports whether a part of the latency is large enough to need a cause.
func (s Split) matters(part float64) bool {
	return part >= minPart && part*partRatio >= s.Total && part*s.Requests >= minDelay
}

func (in interval) causes(served []servedBy) findings {
	found := heavyListers(served)
	// Heavy lists take the CPU, which also delays pings and applies, and throttles their client.
	isOverloaded := len(found) > 0
	for _, by := range served {
		own := in.sample(by.id)
		for kind, s := range by.splits {
			if s.matters(s.Disk) {
				for _, id := range by.paths[kind].disks {
					in.addSlowDisk(&found, id, slowMeanSync, s.Disk*s.Requests)
				}
			}
			if isOverloaded || s.Requests == 0 {
				continue
			}
			if s.matters(s.Network) {
				for _, l := range by.paths[kind].links {
					in.addSlowLink(&found, l, slowRoundTrip, s.Network*s.Requests)
				}
			}
			if own != nil && s.matters(s.Apply) && own.Apply.mean() >= slowMeanApply {
				found.add(Culprit{Kind: SlowApply, Member: by.name},
					evidence{took: own.Apply.mean(), delay: s.Apply * s.Requests})
			}
			throttled := float64(by.Kinds[kind].Throttled) / s.Requests
			// Fair scheduling also delays equal clients, of which none is to blame.
			u := by.Throttled
			if s.matters(throttled) && (u.RateLimited || dominates(served, u.Client)) {
				found.add(Culprit{Kind: ThrottledClient, Client: u.Client},
					evidence{took: float64(u.Millis / u.Count), delay: throttled * s.Requests})
			}
		}
	}
	in.addOutages(&found, served)
	return found
}

// dominates reports whether a client causes most of the load, but not all of it.
func dominates(served []servedBy, client traffic.Identity) bool {
	var own, all float32
	for _, by := range served {
		all += by.Cost
		if by.Busiest.Client == client {
			own += by.Busiest.Cost
		}
	}
	return own >= dominantShare*all && own < all
}

// notes returns all disks and links that are clearly slow.
func (in interval) notes() (found findings) {
	for i, m := range in.members {
		// A few syncs prove nothing.
		s := in.sample(m.id)
		if s != nil && s.Sync.Total >= noteFactor*minDelay {
			in.addSlowDisk(&found, m.id, noteFactor*slowMeanSync, 0)
		}
		if took := m.pauseDuring(in.span()); took > 0 {
			found.add(Culprit{Kind: PausedMember, Member: m.name}, evidence{took: took})
		}
		for _, peer := range in.members[:i] {
			in.addSlowLink(&found, linkBetween(m.id, peer.id), noteFactor*slowRoundTrip, 0)
		}
	}
	return found
}

func (in interval) addSlowDisk(found *findings, id group.MemberID, limit, delay float64) {
	took := in.syncs(id).mean()
	if took >= limit {
		found.add(Culprit{Kind: SlowDisk, Member: in.member(id).name},
			evidence{took: took, delay: delay})
	}
}

// addSlowLink blames the member that all slow links have in common, if there is one.
func (in interval) addSlowLink(found *findings, l peerLink, limit, delay float64) {
	took, usual := in.slowness(l)
	if usual == 0 || took < limit {
		return
	}
	a, b := in.member(l[0]).name, in.member(l[1]).name
	who := Culprit{Kind: SlowLink}
	all := in.countLinks(in.links())
	allOfA := in.countLinks(in.linksOf(l[0])).areAllSlow()
	allOfB := in.countLinks(in.linksOf(l[1])).areAllSlow()
	switch {
	case all.areAllSlow(): // only a normal link elsewhere would single out a member
	case allOfA && !allOfB:
		who.Member = a
	case allOfB && !allOfA:
		who.Member = b
	default:
		who.Member, who.Peer = min(a, b), max(a, b)
	}
	found.add(who, evidence{
		took: in.roundTrip(l).peak, usual: usual, unmeasuredLinks: all.unmeasured, delay: delay,
	})
}

// slowness returns the round-trip time of a link, and the time that it should have. usual is 0
// unless the link is slow.
func (in interval) slowness(l peerLink) (took, usual float64) {
	r := in.roundTrip(l)
	took = r.mean
	if took < slowRoundTrip {
		return took, 0
	}
	if took >= slowerThanBefore*r.best {
		return took, r.best
	}
	for _, l := range in.links() {
		other := in.roundTrip(l).mean
		if took >= slowerThanOthers*other {
			usual = lowerKnown(usual, other)
		}
	}
	return took, usual
}

func (in interval) links() (all []peerLink) {
	for i, a := range in.members {
		for _, b := range in.members[:i] {
			all = append(all, linkBetween(a.id, b.id))
		}
	}
	return all
}

func (in interval) linksOf(id group.MemberID) []peerLink {
	return slices.DeleteFunc(in.links(), func(l peerLink) bool { return l[0] != id && l[1] != id })
}

type linkCounts struct{ slow, normal, unmeasured int }

// areAllSlow is false if only one link is known, because either end could be the cause.
func (c linkCounts) areAllSlow() bool { return c.slow > 1 && c.normal == 0 }

func (in interval) countLinks(links []peerLink) (c linkCounts) {
	for _, l := range links {
		took, usual := in.slowness(l)
		switch {
		case usual > 0:
			c.slow++
		case took > 0:
			c.normal++
		default:
			c.unmeasured++
		}
	}
	return c
}

// heavyListers returns the clients that list too much, summed over the members.
func heavyListers(served []servedBy) (found findings) {
	var listers []traffic.Usage
	var cost, queueing, seconds float64
	for _, by := range served {
		cost, seconds = cost+float64(by.Cost), max(seconds, by.Seconds)
		for _, s := range by.splits {
			if s.matters(s.Queueing) {
				queueing += s.Queueing * s.Requests
			}
		}
		u := by.Lister
		i := slices.IndexFunc(listers, func(o traffic.Usage) bool { return o.Client == u.Client })
		if i < 0 {
			listers = append(listers, u)
			continue
		}
		listers[i].Count += u.Count
		listers[i].Cost += u.Cost
		listers[i].Millis += u.Millis
	}
	for _, u := range listers {
		occupiesDatabase := float64(u.Millis) >= heavyListShare*1000*seconds
		causesQueue := queueing > 0 && float64(u.Cost) >= dominantShare*cost
		if float64(u.Cost) >= heavyListCost*seconds && (occupiesDatabase || causesQueue) {
			found.add(Culprit{Kind: HeavyLists, Client: u.Client}, evidence{
				perSecond: float64(u.Count) / seconds, share: float64(u.Cost) / cost,
				delay: float64(u.Millis) + queueing,
			})
		}
	}
	return found
}

// episodes joins the findings of consecutive intervals.
type episodes []Cause

// add must be called in the order of time.
func (all *episodes) add(start time.Time, found findings) {
	for _, f := range found {
		i := slices.IndexFunc(*all, func(c Cause) bool {
			return c.Culprit == f.Culprit && start.Sub(c.To) <= episodeGap
		})
		if i < 0 {
			i, f.From = len(*all), start
			*all = append(*all, f)
		}
		c := &(*all)[i]
		c.To, c.Delay = start.Add(traffic.Interval), c.Delay+math.Round(f.delay)/1000
		if cmp.Or(cmp.Compare(f.delay, c.delay), cmp.Compare(f.took, c.took)) > 0 {
			c.evidence = f.evidence
		}
	}
}

// sorted returns the episodes by descending delay. The result is not nil.
func (all episodes) sorted() []Cause {
	out := append([]Cause{}, all...)
	slices.SortStableFunc(out, func(a, b Cause) int { return cmp.Compare(b.Delay, a.Delay) })
	return out
}
