package diagnostics

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/util/textutil"
)

// Request is a slow request.
type Request struct {
	// Method is the RPC name, such as Put.
	Method string
	// Key and End are the request's first key range, as in a RangeRequest, each truncated to
	// MaxKeyBytes. Operations is the number of operations in a transaction.
	Key, End   []byte
	Operations int
	// Keys is the number of keys read or deleted.
	Keys int64
	// Client identifies the caller. Client and Failed are truncated to MaxTextBytes.
	Client string
	Began  time.Time
	Took   time.Duration
	// Agreed is the time spent waiting for consensus; the rest of Took was spent in the store. For
	// most requests it equals Took.
	Agreed time.Duration
	// Failed is the error, "" if there was none.
	Failed string
	// Breakdown lists the events that overlapped the request, longest first.
	Breakdown []TimeBreakdown
	// LeftOut is the number of preceding slow requests that were dropped by AllowSlow.
	LeftOut int64
}

const (
	// MaxKeyBytes limits the length of a recorded key.
	MaxKeyBytes = 256
	// MaxTextBytes limits the length of a recorded string.
	MaxTextBytes = 256
)

// TimeBreakdown is the part of a request's duration that overlapped events of one kind.
type TimeBreakdown struct {
	Kind Kind
	Took time.Duration
}

// waits describes the events that a request can wait for.
var waits = map[Kind]string{
	Stalled: "a stalled member process", Sync: "the local disk",
	Apply: "earlier entries to be applied", Leaderless: "a leader", Snapshot: "a local snapshot",
	Send: "a snapshot transfer to a follower", Receive: "a snapshot from the leader",
	Install: "a snapshot from the leader",
}

// WaitedFor describes what the request waited for, as far as this member has seen it. The causes in
// the whole cluster are in latency.Latency.
func (r Request) WaitedFor() string {
	isLeaderless := func(b TimeBreakdown) bool { return b.Kind == Leaderless }
	inDatabase := r.Agreed < r.Took/2
	switch {
	case r.Method == "Authenticate", r.Method == "UserAdd", r.Method == "UserChangePassword":
		return "a password check, which is deliberately slow"
	case len(r.Breakdown) > 0 && r.Breakdown[0].Took > r.Took/3:
		longest := r.Breakdown[0]
		return fmt.Sprintf("%s, %v", waits[longest.Kind], longest.Took.Round(time.Millisecond))
	case inDatabase && r.Keys > 0:
		return "reading " + textutil.Pluralize(r.Keys, "key")
	case inDatabase:
		return "the database"
	case slices.ContainsFunc(r.Breakdown, isLeaderless):
		// Part of the wait for a failed leader passes before the member detects the failure.
		return "a new leader, after the previous one failed or was partitioned"
	}
	return "a quorum or the CPU"
}

// AllowSlow reports whether a slow request that has just ended should be recorded. Requests beyond
// maxRequestsPerSecond are only counted. It does not block.
func (n *Recorder) AllowSlow() bool {
	if now := time.Now().Unix(); n.second.Swap(now) != now {
		n.recorded.Store(0)
	}
	if n.recorded.Add(1) <= maxRequestsPerSecond {
		return true
	}
	n.dropped.Add(1)
	return false
}

// RecordSlow records a slow request that has just ended, with the events that overlapped it.
func (n *Recorder) RecordSlow(r Request) {
	now := time.Now()
	r.Key, r.End = cut(r.Key), cut(r.End)
	r.Client, r.Failed = cutText(r.Client), cutText(r.Failed)
	r.LeftOut = n.dropped.Swap(0)
	n.mu.Lock()
	defer n.mu.Unlock()
	r.Breakdown = n.breakdown(r.Began, now)
	n.requests = appendBounded(n.requests, r, maxRequests)
}

// cut returns a truncated copy of key.
func cut(key []byte) []byte { return slices.Clone(key[:min(len(key), MaxKeyBytes)]) }

// cutText truncates text, copying it so that the original can be freed.
func cutText(text string) string {
	if len(text) <= MaxTextBytes {
		return text
	}
	return strings.ToValidUTF8(strings.Clone(text[:MaxTextBytes]), "")
}

// Requests returns the recorded slow requests, oldest first.
func (n *Recorder) Requests() []Request {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.requests)
}

// breakdown sums the events between from and to by kind. The caller holds mu.
func (n *Recorder) breakdown(from, to time.Time) (out []TimeBreakdown) {
	for kind, events := range n.events {
		if kind == PeerDown { // any resulting delay is counted as Leaderless
			continue
		}
		m := TimeBreakdown{Kind: kind}
		for _, w := range events {
			m.Took += overlap(from, to, w.Began, w.Began.Add(w.Took))
		}
		if kind == Leaderless && !n.leaderless.IsZero() {
			m.Took += overlap(from, to, n.leaderless, to)
		}
		if m.Took > 0 {
			out = append(out, m)
		}
	}
	slices.SortFunc(out, func(a, b TimeBreakdown) int {
		return cmp.Or(cmp.Compare(b.Took, a.Took), cmp.Compare(a.Kind, b.Kind))
	})
	return out
}

// overlap returns the length of the intersection of two time intervals.
func overlap(from, to, began, ended time.Time) time.Duration {
	if began.Before(from) {
		began = from
	}
	if ended.After(to) {
		ended = to
	}
	return max(ended.Sub(began), 0)
}
