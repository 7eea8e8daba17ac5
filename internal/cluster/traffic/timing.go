package traffic

import "time"

// minListCost is the cost from which a read counts as a List: about a hundred keys, or 64 KiB.
const minListCost = 16

// Kind groups the requests whose latencies are comparable.
type Kind uint8

// The kinds of timed requests.
const (
	Write Kind = iota
	Read
	// List is a large read.
	List
	// Kinds is the number of kinds.
	Kinds
)

// Elapsed is the latency of one request. It is zero if the request is not timed.
type Elapsed struct {
	// Total includes Throttled, the wait for admission, and Reading, the time in the database.
	Total, Throttled, Reading time.Duration
	// Quorum is false for a serializable read.
	Quorum bool
	// RateLimited is set if the wait for admission was due to a rate limit.
	RateLimited bool
}

// minStall is the wait from which a request can be Timings.Stall.
const minStall = 250 * time.Millisecond

// wait returns the part of the latency that an outage can cause.
func (e Elapsed) wait() time.Duration { return e.Total - e.Throttled - e.Reading }

// Span is a period, in Unix milliseconds. The zero value is empty.
type Span struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
}

// SpanOf returns the period between two times.
func SpanOf(from, to time.Time) Span { return Span{from.UnixMilli(), to.UnixMilli()} }

// Millis returns the duration.
func (s Span) Millis() float64 { return float64(s.To - s.From) }

// Overlaps reports whether two periods have some time in common.
func (s Span) Overlaps(o Span) bool { return max(s.From, o.From) < min(s.To, o.To) }

// Timing sums the Elapsed of requests. Counts are estimates, and durations are in milliseconds.
type Timing struct {
	Count     float32 `json:"count"`
	Quorum    float32 `json:"quorum,omitempty"`
	Total     float32 `json:"total"`
	Throttled float32 `json:"throttled,omitempty"`
	Reading   float32 `json:"reading,omitempty"`
}

// Timings holds the latencies of the requests that one member has served in one interval. Its JSON
// form is part of the peer protocol.
type Timings struct {
	Start time.Time `json:"start"`
	// Seconds is shorter than Interval for the current interval.
	Seconds float64       `json:"seconds"`
	Kinds   [Kinds]Timing `json:"kinds"`
	// Stall is the longest wait of one request, without Timing.Throttled and Timing.Reading. It is
	// zero below minStall.
	Stall Span `json:"stall,omitzero"`
	// Cost is that of all requests.
	Cost float32 `json:"cost"`
	// Busiest is the client whose requests cost the most, Lister the one whose lists did, and
	// Throttled the one that waited longest for admission. Each is zero if there is none.
	Busiest   Usage `json:"busiest,omitzero"`
	Lister    Usage `json:"lister,omitzero"`
	Throttled Usage `json:"throttled,omitzero"`
}

// Usage sums some of the requests of one client.
type Usage struct {
	Client Identity `json:"client"`
	Count  float32  `json:"count"`
	Cost   float32  `json:"cost"`
	Millis float32  `json:"millis"`
	// RateLimited is set in Timings.Throttled if a rate limit has caused most of the waits.
	RateLimited bool `json:"rate_limited,omitempty"`
}

// Identity identifies a Client.
type Identity struct {
	Address string `json:"address"`
	User    string `json:"user"`
	API     string `json:"api"`
}

// stopwatch collects the Timings of the current interval.
type stopwatch struct {
	kinds              [Kinds]Timing
	listers, throttled table[clientKey]
	stall              Span
}

func (s *stopwatch) add(now time.Time, r *Request, client clientKey, weight float64) {
	e, w := r.Elapsed, float32(weight)
	if e.Total == 0 {
		return
	}
	millis := func(d time.Duration) float32 { return w * float32(d) / float32(time.Millisecond) }
	if e.wait() >= minStall && float64(e.wait().Milliseconds()) > s.stall.Millis() {
		s.stall = SpanOf(now.Add(-e.wait()), now)
	}
	kind := Read
	switch {
	case r.Write:
		kind = Write
	case r.Size.Cost >= minListCost:
		kind = List
		s.listers.at(client).add(
			tally{reads: w, cost: w * float32(r.Size.Cost), millis: millis(e.Reading)})
	}
	if e.Throttled > 0 {
		// A table ranks its rows by cost, which is the wait here.
		waits := tally{reads: w, cost: millis(e.Throttled), millis: millis(e.Throttled)}
		if e.RateLimited {
			waits.throttled = w
		}
		s.throttled.at(client).add(waits)
	}
	t := &s.kinds[kind]
	t.Count += w
	t.Total += millis(e.Total)
	t.Throttled += millis(e.Throttled)
	t.Reading += millis(e.Reading)
	if e.Quorum {
		t.Quorum += w
	}
}

// read returns Timings without the interval and its costs.
func (s *stopwatch) read() Timings {
	waits := s.throttled.top(1)
	t := Timings{
		Kinds: s.kinds, Stall: s.stall, Lister: firstUsage(s.listers.top(1)),
		Throttled: firstUsage(waits),
	}
	t.Throttled.RateLimited = len(waits) > 0 && waits[0].throttled > waits[0].reads/2
	return t
}

func firstUsage(rows []row[clientKey]) Usage {
	if len(rows) == 0 {
		return Usage{}
	}
	r := rows[0]
	return Usage{
		Client: Identity{r.key.host(), r.key.user, r.key.api.String()},
		Count:  r.reads + r.writes, Cost: r.cost, Millis: r.millis,
	}
}

// Timings returns the latencies of the intervals with traffic that start in [from, to).
func (h *History) Timings(now, from, to time.Time) (all []Timings) {
	for _, i := range h.intervals(now, from, to) {
		t := i.timings
		t.Start, t.Seconds, t.Cost = i.start.UTC(), i.seconds(now), i.total.cost
		t.Busiest = firstUsage(i.clients)
		all = append(all, t)
	}
	return all
}
