package latency

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/traffic"
)

// Latency explains the latency of the cluster's requests in a time range.
type Latency struct {
	Splits
	// Causes lists what has made requests slow, by descending delay. It is empty if nothing was
	// abnormal. Notes lists disks, links and pauses that have not made requests slow.
	Causes []Cause `json:"causes"`
	Notes  []Cause `json:"notes"`
	// Advice, if set, is the next step if members are silent, or requests queue without a cause.
	Advice string `json:"advice,omitempty"`
	// Missing lists the members whose requests, disks and links are unknown for some of the time.
	Missing []MissingMember `json:"missing"`
	// Timeline has a point for each interval with requests, oldest first.
	Timeline []LatencyPoint `json:"timeline"`
}

// Splits has a Split for each traffic.Kind. One without requests is zero.
type Splits struct {
	Writes Split `json:"writes,omitzero"`
	Reads  Split `json:"reads,omitzero"`
	Lists  Split `json:"lists,omitzero"`
}

// LatencyPoint is the latency in the interval that starts at Time.
type LatencyPoint struct {
	Time time.Time `json:"time"`
	Splits
}

// Split is a mean latency and its parts, in milliseconds. Invariant: the parts add up to Total.
type Split struct {
	Requests float64 `json:"requests"`
	Total    float64 `json:"total_ms"`
	// Queueing is the wait for admission, a CPU, earlier requests or a leader.
	Queueing float64 `json:"queueing_ms"`
	Disk     float64 `json:"disk_ms"`
	Network  float64 `json:"network_ms"`
	// Apply is the time in the database, also for a read.
	Apply float64 `json:"apply_ms"`
	// Unknown is the time that cannot be assigned without a missing measurement.
	Unknown float64 `json:"unknown_ms"`
}

func (s *Splits) kinds() [traffic.Kinds]*Split {
	return [...]*Split{traffic.Write: &s.Writes, traffic.Read: &s.Reads, traffic.List: &s.Lists}
}

func (s *Split) durations() [6]*float64 {
	return [...]*float64{&s.Total, &s.Queueing, &s.Disk, &s.Network, &s.Apply, &s.Unknown}
}

// add includes further requests in the means.
func (s *Split) add(other Split) {
	s.Requests += other.Requests
	theirs := other.durations()
	for i, d := range s.durations() {
		*d += (*theirs[i] - *d) * other.Requests / s.Requests
	}
}

// round keeps microseconds.
func (s *Splits) round() {
	for _, split := range s.kinds() {
		split.Requests = math.Round(split.Requests)
		for _, d := range split.durations() {
			*d = math.Round(*d*1000) / 1000
		}
	}
}

// Explain splits the latency of the members' requests, and finds its causes. Each interval
// is judged separately, with its own leader. The causes have no texts yet.
func Explain(members []*MemberTimes) *Latency {
	served := map[int64][]servedBy{}
	for _, m := range members {
		for i := range m.timings {
			start := m.timings[i].Start.Unix()
			served[start] = append(served[start], servedBy{MemberTimes: m, Timings: &m.timings[i]})
		}
	}
	l := &Latency{Timeline: []LatencyPoint{}, Missing: []MissingMember{}}
	var causes, notes episodes
	for _, start := range slices.Sorted(maps.Keys(served)) {
		in, point := interval{start, members}, LatencyPoint{Time: time.Unix(start, 0).UTC()}
		for i := range served[start] {
			by := &served[start][i]
			for kind := range traffic.Kinds {
				if by.Kinds[kind].Count == 0 {
					continue
				}
				by.splits[kind], by.paths[kind] = in.split(by.id, kind, by.Timings)
				point.kinds()[kind].add(by.splits[kind])
				l.kinds()[kind].add(by.splits[kind])
			}
		}
		if point.Splits == (Splits{}) {
			continue
		}
		point.round()
		l.Timeline = append(l.Timeline, point)
		found := in.causes(served[start])
		causes.add(point.Time, found)
		if len(found) == 0 {
			notes.add(point.Time, in.notes())
		}
	}
	l.round()
	for _, m := range members {
		started := m.firstSample()
		if len(l.Timeline) == 0 || !started.After(l.Timeline[0].Time) {
			continue
		}
		// A paused member takes no samples either.
		if m.pauseDuring(interval{start: l.Timeline[0].Time.Unix()}.span()) == 0 {
			l.Missing = append(l.Missing, MissingMember{
				Member: m.name, Before: started, Error: "the member started at about that time",
			})
		}
	}
	l.Causes = causes.sorted()
	// The interval in which a fault begins or ends often has too few slow requests for a cause.
	l.Notes = slices.DeleteFunc(notes.sorted(), func(note Cause) bool {
		return slices.ContainsFunc(l.Causes, func(c Cause) bool { return c.Kind == note.Kind })
	})
	return l
}

// firstSample returns the zero time for a member that has not reported.
func (m *MemberTimes) firstSample() time.Time {
	if len(m.stages) == 0 {
		return time.Time{}
	}
	return time.Unix(slices.Min(slices.Collect(maps.Keys(m.stages))), 0).UTC()
}

// servedBy describes the requests that one member has served in one interval.
type servedBy struct {
	*MemberTimes
	*traffic.Timings
	splits [traffic.Kinds]Split
	paths  [traffic.Kinds]path
}
