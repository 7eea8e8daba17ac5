package traffic

import (
	"bytes"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/auth"
)

const (
	// Interval is the resolution of the history, and Retention its length.
	Interval  = 10 * time.Second
	Retention = time.Hour
	// MaxRows is the number of rows of each table that the last recentIntervals intervals keep.
	// Older intervals keep oldRows.
	MaxRows         = 100
	recentIntervals = 6
	oldRows         = 10
	// MaxNameBytes limits the length of a recorded prefix or user name.
	MaxNameBytes = 256
	// samplesPerHalving is the number of requests counted within a second before the sampling rate
	// is halved.
	samplesPerHalving = 500
)

// Request is a finished request.
type Request struct {
	Client auth.Client
	// User is the user or certificate name, or "".
	User string
	// Request and Response are the messages. Response is nil after an error.
	Request, Response any
	Size              Size
	Elapsed           Elapsed
	Write             bool
	// Throttled is set if fair scheduling or a rate limit delayed or rejected the request.
	Throttled, Failed bool
}

// clientKey identifies a client. It omits the port, because many HTTP clients use a new connection
// for each request.
type clientKey struct {
	addr netip.Addr
	user string
	api  auth.API
}

// interval is a finished interval.
type interval struct {
	start           time.Time
	total           tally
	clients         []row[clientKey]
	users, prefixes []row[string]
	timings         Timings
}

// History records the traffic of a member. It is safe for concurrent use, and the zero value is
// empty.
//
// Under load it samples: a request of cost c is counted with probability c/every, and weighted by
// the inverse. Expensive requests are therefore always counted.
type History struct {
	second  atomic.Int64 // Unix time of the latest request
	every   atomic.Uint32
	sampled atomic.Uint32 // requests and operations counted in that second

	mu   sync.Mutex // guards the fields below
	past []interval // oldest first; idle intervals are omitted
	// The current interval.
	start           time.Time
	total           tally
	clients         table[clientKey]
	users, prefixes table[string]
	stopwatch       stopwatch
}

// Count records a request. Under load, most calls take no lock.
func (h *History) Count(now time.Time, r *Request) {
	if second := now.Unix(); second != h.second.Load() {
		h.second.Store(second)
		h.every.Store(1)
		h.sampled.Store(0)
	}
	every := h.every.Load()
	weight := max(float64(every)/r.Size.Cost, 1)
	if r.Elapsed.wait() >= minStall { // it may be the only sign of an outage
		weight = 1
	}
	if weight > 1 && rand.Float64()*weight >= 1 {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.noteSampleLocked()
	h.rotateLocked(now)
	t := tallyOf(r, r.Size, r.Write, weight)
	h.total.add(t)
	user := r.User
	if len(user) > MaxNameBytes {
		user = strings.Clone(user[:MaxNameBytes])
	}
	if user != "" {
		h.users.at(user).add(t)
	}
	t.port = r.Client.Addr.Port()
	client := clientKey{r.Client.Addr.Addr(), user, r.Client.API}
	h.clients.at(client).add(t)
	h.stopwatch.add(now, r, client, weight)
	if r.Failed { // the caller may have no permission for the keys
		return
	}
	Walk(r.Request, r.Response, func(req, resp any) {
		key, end, ok := KeysOf(req)
		if !ok {
			return
		}
		size, weight := r.Size, weight
		if req != r.Request {
			size, _ = OfRequest(req)
			size.Add(OfResponse(resp))
			// A large transaction is always counted, so its operations are sampled in turn.
			own := max(float64(every)/size.Cost, weight)
			if own > weight && rand.Float64()*own >= weight {
				return
			}
			weight = own
			h.noteSampleLocked()
		}
		_, read := req.(*pb.RangeRequest)
		if len(h.prefixes.rows) == maxTableRows {
			foldTable(&h.prefixes, maxTableRows/2)
			h.prefixes.evict()
		}
		h.prefixes.at(string(prefixOf(key, end))).add(tallyOf(r, size, !read, weight))
	})
}

// noteSampleLocked halves the sampling rate after every samplesPerHalving samples.
func (h *History) noteSampleLocked() {
	if h.sampled.Add(1)%samplesPerHalving == 0 {
		h.every.Store(min(2*max(h.every.Load(), 1), 1<<20))
	}
}

func tallyOf(r *Request, size Size, write bool, weight float64) tally {
	w := float32(weight)
	t := tally{reads: w, bytes: w * float32(size.Bytes), cost: w * float32(size.Cost)}
	if write {
		t.reads, t.writes = 0, w
	}
	if r.Throttled {
		t.throttled = w
	}
	if r.Failed {
		t.failed = w
	}
	return t
}

// prefixOf returns the key up to and including its last slash. A key without a slash is its own
// prefix, and the range of all keys has the empty prefix.
func prefixOf(key, end []byte) []byte {
	prefix := key[:bytes.LastIndexByte(key, '/')+1]
	switch {
	case len(prefix) > 0:
	case string(end) == "\x00" && string(key) <= "\x00":
	default:
		prefix = key
	}
	return prefix[:min(len(prefix), MaxNameBytes)]
}

// rotateLocked finishes the current interval if now is outside it, and drops expired intervals.
func (h *History) rotateLocked(now time.Time) {
	start := now.Truncate(Interval)
	// A request may finish just before another that takes the lock first.
	if age := start.Sub(h.start); age == 0 || age == -Interval {
		return
	}
	if h.total != (tally{}) {
		h.past = append(h.past, h.currentLocked())
		if i := len(h.past) - 1 - recentIntervals; i >= 0 {
			old := &h.past[i]
			old.clients, old.users = shorten(old.clients), shorten(old.users)
			old.prefixes = foldRows(old.prefixes, oldRows)
		}
	}
	h.past = slices.DeleteFunc(h.past, func(i interval) bool {
		return start.Sub(i.start) > Retention || !i.start.Before(start) // the clock was set back
	})
	h.start, h.total, h.stopwatch = start, tally{}, stopwatch{}
	h.clients, h.users, h.prefixes = table[clientKey]{}, table[string]{}, table[string]{}
}

func (h *History) currentLocked() interval {
	return interval{
		start: h.start, total: h.total, timings: h.stopwatch.read(),
		clients: h.clients.top(MaxRows),
		users:   h.users.top(MaxRows), prefixes: foldRows(h.prefixes.top(maxTableRows), MaxRows),
	}
}

// intervals returns the intervals with traffic that start in [from, to).
func (h *History) intervals(now, from, to time.Time) []interval {
	h.mu.Lock()
	h.rotateLocked(now)
	all := append(slices.Clone(h.past), h.currentLocked())
	h.mu.Unlock()
	return slices.DeleteFunc(all, func(i interval) bool {
		isTooLate := !i.start.Before(to) && !to.Equal(now)
		return i.start.Before(from) || isTooLate || len(i.clients) == 0
	})
}

// seconds returns the part of an interval that has passed.
func (i *interval) seconds(now time.Time) float64 {
	return min(max(now.Sub(i.start), time.Second), Interval).Seconds()
}

func shorten[K comparable](rows []row[K]) []row[K] {
	return slices.Clone(rows[:min(len(rows), oldRows)])
}
