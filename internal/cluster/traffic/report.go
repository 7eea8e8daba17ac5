package traffic

import (
	"cmp"
	"math"
	"net/netip"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/kv/auth"
)

// maxReportRows limits each list of the Report of one member.
const maxReportRows = 300

// Report lists the busiest clients, users and prefixes of a time range, each by descending cost.
// Its JSON form is part of the console's API and of the peer protocol.
type Report struct {
	From     time.Time `json:"from"`
	To       time.Time `json:"to"`
	Clients  []Client  `json:"clients"`
	Users    []User    `json:"users"`
	Prefixes []Prefix  `json:"prefixes"`
	// Timeline has a point for each interval with traffic, oldest first.
	Timeline []Point `json:"timeline"`
}

// Load is traffic per second.
type Load struct {
	Reads     float64 `json:"reads_per_second"`
	Writes    float64 `json:"writes_per_second"`
	Bytes     float64 `json:"bytes_per_second"`
	Cost      float64 `json:"cost_per_second"`
	Throttled float64 `json:"throttled_per_second"`
	Failed    float64 `json:"failed_per_second"`
}

// Client is the traffic from one host with one user and API.
type Client struct {
	// Address is an IP address, "unix" or "embedded". Port is that of a recent request.
	Address string `json:"address"`
	Port    uint16 `json:"port,omitempty"`
	User    string `json:"user"`
	API     string `json:"api"`
	Load
}

// User is the traffic of a user or a certificate name.
type User struct {
	User string `json:"user"`
	Load
}

// Prefix is the traffic of the keys directly below a prefix, and of the longer prefixes that were
// added to it; see prefixOf and fold. Reads and writes count the operations of transactions.
type Prefix struct {
	Prefix []byte `json:"prefix"`
	Load
}

// Point is the total traffic in the interval that starts at Time, and its busiest client.
type Point struct {
	Time       time.Time `json:"time"`
	Client     string    `json:"client"`
	User       string    `json:"user"`
	ClientCost float64   `json:"client_cost_per_second"`
	Load
}

// Window widens a time range to whole intervals, and limits it to the retained history.
func Window(now, from, to time.Time) (time.Time, time.Time) {
	if oldest := now.Add(-Retention); from.Before(oldest) {
		from = oldest
	}
	if to = to.Add(Interval - 1).Truncate(Interval); to.After(now) {
		to = now
	}
	return from.Truncate(Interval).UTC(), to.UTC()
}

// Report returns the average traffic of the intervals that start in [from, to).
func (h *History) Report(now, from, to time.Time) Report {
	r := Report{From: from, To: to}
	seconds := max(to.Sub(from), time.Second).Seconds()
	for _, i := range h.intervals(now, from, to) {
		for _, c := range i.clients {
			r.Clients = append(r.Clients, Client{
				c.key.host(), c.port, c.key.user, c.key.api.String(), c.per(seconds),
			})
		}
		for _, u := range i.users {
			r.Users = append(r.Users, User{u.key, u.per(seconds)})
		}
		for _, p := range i.prefixes {
			r.Prefixes = append(r.Prefixes, Prefix{[]byte(p.key), p.per(seconds)})
		}
		length, busiest := i.seconds(now), i.clients[0]
		r.Timeline = append(r.Timeline, Point{
			i.start.UTC(), busiest.key.host(), busiest.key.user, busiest.per(length).Cost,
			i.total.per(length),
		})
	}
	r.Merge(Report{})
	r.cut(maxReportRows)
	return r
}

// Merge adds the traffic in another member's Report.
func (r *Report) Merge(other Report) {
	r.Clients = merge(append(r.Clients, other.Clients...), func(c *Client) (string, *Load) {
		return c.Address + " " + c.API + " " + c.User, &c.Load
	})
	r.Users = merge(append(r.Users, other.Users...), func(u *User) (string, *Load) {
		return u.User, &u.Load
	})
	r.Prefixes = merge(append(r.Prefixes, other.Prefixes...), func(p *Prefix) (string, *Load) {
		return string(p.Prefix), &p.Load
	})
	all := append(r.Timeline, other.Timeline...)
	slices.SortStableFunc(all, func(a, b Point) int {
		return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(b.ClientCost, a.ClientCost))
	})
	r.Timeline = []Point{}
	for _, p := range all {
		n := len(r.Timeline)
		if n == 0 || !r.Timeline[n-1].Time.Equal(p.Time) {
			r.Timeline = append(r.Timeline, p)
			continue
		}
		sum := &r.Timeline[n-1]
		sum.add(p.Load)
		if sum.Client == p.Client && sum.User == p.User {
			sum.ClientCost += p.ClientCost
		}
	}
}

// merge sums the rows that have the same key, and sorts them by descending cost. The other fields
// come from the last of those rows. The result is not nil.
func merge[R any](rows []R, of func(*R) (string, *Load)) []R {
	out, index := []R{}, make(map[string]int)
	for _, r := range rows {
		key, load := of(&r)
		if i, ok := index[key]; ok {
			_, sum := of(&out[i])
			load.add(*sum)
			out[i] = r
		} else {
			index[key], out = len(out), append(out, r)
		}
	}
	slices.SortStableFunc(out, func(a, b R) int {
		_, x := of(&a)
		_, y := of(&b)
		return cmp.Compare(y.Cost, x.Cost)
	})
	return out
}

// Trim keeps the first limit rows of each list, and rounds all rates for display.
func (r *Report) Trim(limit int) {
	r.cut(limit)
	for i := range r.Clients {
		r.Clients[i].round()
	}
	for i := range r.Users {
		r.Users[i].round()
	}
	for i := range r.Prefixes {
		r.Prefixes[i].round()
	}
	for i := range r.Timeline {
		r.Timeline[i].round()
		r.Timeline[i].ClientCost = round(r.Timeline[i].ClientCost)
	}
}

func (r *Report) cut(limit int) {
	r.Clients = r.Clients[:min(len(r.Clients), limit)]
	r.Users = r.Users[:min(len(r.Users), limit)]
	r.Prefixes = foldPrefixes(r.Prefixes, limit)
	r.Prefixes = r.Prefixes[:min(len(r.Prefixes), limit)]
}

func (l *Load) add(other Load) {
	l.Reads += other.Reads
	l.Writes += other.Writes
	l.Bytes += other.Bytes
	l.Cost += other.Cost
	l.Throttled += other.Throttled
	l.Failed += other.Failed
}

func (l *Load) round() {
	for _, x := range []*float64{&l.Reads, &l.Writes, &l.Bytes, &l.Cost, &l.Throttled, &l.Failed} {
		*x = round(*x)
	}
}

// round keeps four decimals, so that one request in an hour remains visible.
func round(x float64) float64 { return math.Round(x*1e4) / 1e4 }

func (t tally) per(seconds float64) Load {
	rate := func(n float32) float64 { return float64(n) / seconds }
	return Load{
		rate(t.reads), rate(t.writes), rate(t.bytes), rate(t.cost), rate(t.throttled),
		rate(t.failed),
	}
}

func (k clientKey) host() string {
	return auth.Client{Addr: netip.AddrPortFrom(k.addr, 0), API: k.api}.Host()
}
