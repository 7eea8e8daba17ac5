package console

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/api/rest"
	"github.com/kvorum/kvorum/internal/cluster/traffic"
	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/internal/telemetry/diagnostics"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	memberPath  = dataPath + "member"
	archivePath = dataPath + "archive"

	// maxStreamCosts limits the watch streams in a response to the most expensive ones.
	maxStreamCosts = 50
	// maxHot limits the key prefixes and the clients in a response to the busiest ones.
	maxHot = 50
	// archiveLookupTimeout limits an archive lookup. A request waits for up to archiveLookupTimeout
	// plus archiveLookupGrace. The result is cached for archiveLookupTTL.
	archiveLookupTimeout = 10 * time.Second
	archiveLookupGrace   = time.Second
	archiveLookupTTL     = time.Minute
)

// memberDiagnostics is the response of memberPath: the diagnostics of the responding member.
type memberDiagnostics struct {
	ID string `json:"id"`
	// Now is the current time on the member's clock, to which all other times refer.
	Now time.Time `json:"now"`
	// Began is when the member started. Diagnostics do not survive a restart.
	Began time.Time `json:"began,omitzero"`
	// Last is the last index in the member's Raft log, and Durable the last index in its snapshot.
	Last    uint64        `json:"last_index"`
	Durable uint64        `json:"snapshot_index"`
	Slow    []slowRequest `json:"slow_requests"`
	Works   []activity    `json:"works"`
	Watches []watchStream `json:"watch_streams"`
	Hot     []hotPrefix   `json:"hot"`
	// Clients lists the busiest clients of this member.
	Clients []traffic.Client `json:"clients"`
}

// hotPrefix is the request rate of a key prefix. Folder is the base64-encoded prefix, or "" for
// requests that cover all keys.
type hotPrefix struct {
	Folder []byte  `json:"folder"`
	Reads  float64 `json:"reads_per_second"`
	Writes float64 `json:"writes_per_second"`
}

// slowRequest is the JSON form of a diagnostics.Request. Keys are base64-encoded.
type slowRequest struct {
	Method     string    `json:"method"`
	Key        []byte    `json:"key,omitempty"`
	End        []byte    `json:"range_end,omitempty"`
	Operations int       `json:"operations,omitempty"`
	Keys       int64     `json:"keys,omitempty"`
	Client     string    `json:"client"`
	Began      time.Time `json:"began"`
	Took       float64   `json:"took_ms"`
	Agreed     float64   `json:"agreed_ms"`
	Error      string    `json:"error,omitempty"`
	LeftOut    int64     `json:"left_out,omitempty"`
	// Meanwhile is the time, in milliseconds, that the member spent on each kind of activity during
	// the request.
	Meanwhile map[diagnostics.Kind]float64 `json:"meanwhile_ms,omitempty"`
	WaitedFor string                       `json:"waited_for"`
}

// activity is a background task or a cluster event, such as a snapshot or an election.
type activity struct {
	Kind       diagnostics.Kind `json:"kind"`
	Began      time.Time        `json:"began"`
	Took       float64          `json:"took_ms"`
	Member     string           `json:"member,omitempty"`
	Term       group.Term       `json:"term,omitempty"`
	Before     string           `json:"before,omitempty"`
	TermBefore group.Term       `json:"term_before,omitempty"`
	Lasts      bool             `json:"lasts,omitempty"`
	Error      string           `json:"error,omitempty"`
}

type watchStream struct {
	ID       uint64    `json:"id"`
	Client   string    `json:"client"`
	Since    time.Time `json:"since"`
	Watchers int64     `json:"watchers"`
	Key      []byte    `json:"key,omitempty"`
	End      []byte    `json:"range_end,omitempty"`
	Messages uint64    `json:"messages"`
	Events   uint64    `json:"events"`
	Bytes    uint64    `json:"bytes"`
}

func (h *handler) serveMember(w http.ResponseWriter, r *http.Request) {
	state, err := h.member.Maintenance.RaftState(r.Context())
	if err != nil {
		rest.Fail(w, err)
		return
	}
	out := memberDiagnostics{
		ID: h.member.Local.ID().String(), Now: time.Now().UTC(),
		Last: uint64(state.Last), Durable: uint64(state.Durable),
		Slow: []slowRequest{}, Works: []activity{}, Watches: []watchStream{},
		Hot: []hotPrefix{},
	}
	top := h.member.Monitor.LocalTop(out.Now.Add(-defaultTopRange), out.Now)
	top.Trim(maxHot)
	out.Clients = top.Clients
	for _, p := range top.Prefixes {
		out.Hot = append(out.Hot, hotPrefix{p.Prefix, p.Reads, p.Writes})
	}
	if h.cfg.Notes != nil {
		out.read(h.cfg.Notes)
	}
	for i := range out.Works {
		out.Works[i].Error = h.withhold(out.Works[i].Error)
	}
	w.Header().Set("Content-Type", "application/json")
	_ = terminal.PrintJSON(w, out)
}

func (out *memberDiagnostics) read(notes *diagnostics.Recorder) {
	out.Began = notes.Began.UTC()
	for _, r := range notes.Requests() {
		s := slowRequest{
			Method: r.Method, Key: r.Key, End: r.End, Operations: r.Operations, Keys: r.Keys,
			Client: r.Client, Began: r.Began.UTC(), Took: millis(r.Took), Agreed: millis(r.Agreed),
			Error: r.Failed, LeftOut: r.LeftOut, Meanwhile: make(map[diagnostics.Kind]float64),
			WaitedFor: r.WaitedFor(),
		}
		for _, m := range r.Breakdown {
			s.Meanwhile[m.Kind] = millis(m.Took)
		}
		out.Slow = append(out.Slow, s)
	}
	for _, w := range notes.Events() {
		out.Works = append(out.Works, activity{
			Kind: w.Kind, Began: w.Began.UTC(), Took: millis(w.Took), Member: idOf(w.Member),
			Term: w.Term, Before: idOf(w.Before), TermBefore: w.TermBefore, Lasts: w.Ongoing,
			Error: w.Failed,
		})
	}
	for _, c := range notes.Costs(maxStreamCosts) {
		c.Since = c.Since.UTC()
		out.Watches = append(out.Watches, watchStream(c))
	}
}

// idOf formats a member ID for JSON. It returns "" for 0.
func idOf(m group.MemberID) string {
	if m == 0 {
		return ""
	}
	return m.String()
}

func millis(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// archiveStatus is the response of archivePath: the earliest point that can be restored. The latest
// point is in the cluster view.
type archiveStatus struct {
	Place string `json:"place"`
	// URL is the location as it must be passed to commands, if that differs from Place. Sealed is
	// set if the archive is encrypted, so that commands also need its key.
	URL      string    `json:"url,omitempty"`
	Sealed   bool      `json:"sealed,omitempty"`
	Revision uint64    `json:"from_revision"`
	Time     time.Time `json:"from_time,omitzero"`
	Error    string    `json:"error,omitempty"`
}

// archiveStatusCache shares one archive lookup among all requests within archiveLookupTTL. The
// lookup runs in its own goroutine, because a hung network disk can block it forever.
type archiveStatusCache struct {
	mu   sync.Mutex     // guards last; never held while waiting
	last *archiveLookup // nil before the first lookup
}

// archiveLookup is one query of the archive.
type archiveLookup struct {
	began time.Time
	ended chan struct{} // closed when found is set
	found archiveStatus
}

// get returns the result of the current lookup, or a status with a timeout error.
func (l *archiveStatusCache) get(ctx context.Context, from archive.Store) archiveStatus {
	now := l.current(from)
	ctx, cancel := context.WithDeadline(ctx, now.began.Add(archiveLookupTimeout+archiveLookupGrace))
	defer cancel()
	select {
	case <-now.ended:
		return now.found
	case <-ctx.Done():
		return archiveStatus{Place: from.String(),
			Error: "the archive is not responding: check that its disk or server is available"}
	}
}

// current returns the latest lookup, or starts a new one if the result has expired.
func (l *archiveStatusCache) current(from archive.Store) *archiveLookup {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.last != nil {
		select {
		case <-l.last.ended:
			if time.Since(l.last.began) < archiveLookupTTL {
				return l.last
			}
		default:
			return l.last
		}
	}
	l.last = &archiveLookup{began: time.Now(), ended: make(chan struct{})}
	go l.last.run(from)
	return l.last
}

func (l *archiveLookup) run(from archive.Store) {
	defer close(l.ended)
	ctx, cancel := context.WithTimeout(context.Background(), archiveLookupTimeout)
	defer cancel()
	l.found.Place = from.String()
	first, err := archive.Oldest(ctx, from)
	if err != nil {
		l.found.Error = err.Error()
	}
	l.found.Revision, l.found.Time = first.Label, first.Time
}

func (h *handler) serveArchive(w http.ResponseWriter, r *http.Request) {
	if h.cfg.Archive == nil {
		fail(w, http.StatusNotFound, "not_found", "this member was started without --archive")
		return
	}
	found := h.archiveCache.get(r.Context(), h.cfg.Archive)
	found.URL, found.Sealed = h.cfg.ArchiveURL, h.cfg.ArchiveSealed
	found.Place, found.Error = h.withhold(found.Place), h.withhold(found.Error)
	w.Header().Set("Content-Type", "application/json")
	_ = terminal.PrintJSON(w, found)
}

// withhold replaces a text that could show the machine's paths to a tenant.
func (h *handler) withhold(text string) string {
	if h.cfg.Logical != "" && text != "" {
		return monitor.Withheld
	}
	return text
}
