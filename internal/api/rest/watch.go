package rest

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/keyspace"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

// Watch limits.
const (
	// maxWatches limits the REST watches that one host can open on a member.
	maxWatches = 4096
	// heartbeatInterval is the time between heartbeats. A heartbeat is an empty comment, which lets
	// either side detect a dead connection, followed by the revision up to which the client has
	// received all events.
	heartbeatInterval = 15 * time.Second
	// watchWriteTimeout limits the time that a client may take to read one message.
	watchWriteTimeout = 30 * time.Second
)

// deletedItem is the data of a delete event.
type deletedItem struct {
	Key         *string `json:"key,omitempty"`
	KeyBase64   []byte  `json:"key_base64,omitempty"`
	ModRevision int64   `json:"mod_revision"`
}

// watcher serves one watch as a stream of server-sent events.
type watcher struct {
	*call
	stream *watch.Stream
	start  int64 // the first revision to send; 0 for the next revision
	// resumed is the Last-Event-ID of a client that reconnects, or 0.
	resumed int64
	// peeked is a response that begin has read ahead and that has not been sent yet.
	peeked *watch.Response
}

// watch streams the changes to a key or prefix until the client disconnects or the watch is
// canceled. It starts at rev, or after the revision in Last-Event-ID.
func (c *call) watch(h *kvHandler) error {
	if c.limit != 0 || c.stale || c.ifMatch.given || c.ifNone.given {
		return badRequest("watch does not accept limit, stale, If-Match or If-None-Match")
	}
	client := admission.HostAt(c.request.RemoteAddr)
	if !h.watches.Acquire(client, h.log) {
		return &apiError{
			http.StatusTooManyRequests, "overloaded",
			fmt.Sprintf("this member has reached its limit of %d watches: close some, or use "+
				"another member",
				maxWatches),
		}
	}
	defer h.watches.Release(client)
	spec := watch.Spec{Key: c.key, Start: c.rev}
	if c.prefix {
		spec.Key, spec.End = keyspace.PrefixRange(string(c.key))
	}
	var resumed int64
	if last := c.request.Header.Get("Last-Event-ID"); last != "" {
		n, err := strconv.ParseInt(last, 10, 64)
		if err != nil || n < 0 || n+1 <= 0 {
			return badRequest("Last-Event-ID: %s: expected the ID of an event", last)
		}
		spec.Start, resumed = n+1, n
	}
	w := &watcher{
		call: c, stream: c.member.Watches.NewWatch(c.request.Context()), start: spec.Start,
		resumed: resumed,
	}
	defer w.stream.Close()
	w.stream.Create(spec)
	if err := w.begin(); err != nil {
		return err
	}
	w.run()
	return nil
}

// begin writes the response headers, or returns an error if the watch fails immediately.
func (w *watcher) begin() error {
	created := w.stream.Next()
	if created.Canceled {
		return created.Reason
	}
	// An event ID beyond the current revision suggests that the cluster was restored from a backup.
	// The exception is a watch that starts at a future revision, whose initial ID is the revision
	// before it.
	if w.resumed > created.Revision && w.resumed != w.rev-1 {
		if err := w.checkRestored(); err != nil {
			return err
		}
	}
	if w.peeked = w.stream.Next(); w.peeked != nil && w.peeked.CompactRevision != 0 {
		return &apiError{http.StatusGone, "compacted",
			fmt.Sprintf("events before revision %d have been compacted: read the keys again and "+
				"watch from the revision of that response", w.peeked.CompactRevision)}
	}
	if w.peeked != nil && w.peeked.Canceled {
		return w.peeked.Reason
	}
	w.setRevision(created.Revision)
	h := w.Header()
	h.Set("Content-Type", "text/event-stream")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Accel-Buffering", "no")
	w.WriteHeader(http.StatusOK)
	// Send the initial resume point, the revision before the first possible event.
	seen := w.start - 1
	if w.start == 0 {
		seen = created.Revision
	}
	_ = w.sendID(seen) // run detects a disconnected client
	return nil
}

// checkRestored rejects a client that has seen a revision that the cluster does not have. The read
// is linearizable, so a lagging member is not mistaken for a restored cluster.
func (w *watcher) checkRestored() error {
	key := w.key
	if w.prefix {
		key, _ = keyspace.PrefixRange(string(w.key))
	}
	now, err := w.member.Keys.Range(w.request.Context(),
		&pb.RangeRequest{Key: key, CountOnly: true})
	if err != nil || now.Header.Revision >= w.resumed {
		return err
	}
	return &apiError{http.StatusGone, "compacted",
		fmt.Sprintf("Last-Event-ID %d is ahead of the cluster's revision %d, so the cluster was "+
			"restored or replaced: read the keys again and start a new watch", w.resumed,
			now.Header.Revision)}
}

// sendID reports the revision up to which the client has received all events. It dispatches no
// event; the client only stores the ID for Last-Event-ID.
func (w *watcher) sendID(revision int64) error {
	_, err := fmt.Fprintf(w, "id: %d\n\n", revision)
	return err
}

// run sends events until the client disconnects or the watch is canceled.
func (w *watcher) run() {
	heartbeat := time.Tick(heartbeatInterval)
	control := http.NewResponseController(w.ResponseWriter)
	defer func() { _ = control.SetWriteDeadline(time.Time{}) }() // the connection may be reused
	for {
		// Setting the deadline fails harmlessly if there is no connection, as in some tests.
		_ = control.SetWriteDeadline(time.Now().Add(watchWriteTimeout))
		for more := true; more; {
			var err error
			if more, err = w.sendNext(); err != nil {
				return
			}
		}
		if control.Flush() != nil {
			return
		}
		select {
		case <-w.stream.Wake():
		case <-heartbeat:
			if _, err := io.WriteString(w, ":\n\n"); err != nil {
				return
			}
			w.stream.Progress() // delivered in order with the events
		case <-w.request.Context().Done():
			return
		}
	}
}

// sendNext sends one watch response and reports whether there was one. An error ends the stream.
func (w *watcher) sendNext() (more bool, err error) {
	r := w.peeked
	if w.peeked = nil; r == nil {
		r = w.stream.Next()
	}
	switch {
	case r == nil:
		return false, nil
	case r.WatchID == watch.InvalidID && !r.Canceled:
		return true, w.sendID(r.Revision)
	case r.CompactRevision != 0:
		_ = w.send("", "compacted", map[string]int64{"compact_revision": r.CompactRevision})
		return false, errEnded
	case errors.Is(r.Reason, store.ErrClosed), errors.Is(r.Reason, store.ErrDamaged):
		return false, errEnded // the client reconnects to another member
	case r.Canceled:
		f := toAPIError(r.Reason)
		_ = w.send("", "error", map[string]string{"error": f.code, "message": f.message})
		return false, errEnded
	}
	control := http.NewResponseController(w.ResponseWriter)
	_ = control.SetWriteDeadline(time.Now().Add(watchWriteTimeout))
	events := r.Events()
	for i, e := range events {
		id := ""
		if i+1 == len(events) || events[i+1].Revision.Main != e.Revision.Main {
			// only the last event of a revision is a resume point
			id = strconv.FormatInt(e.Revision.Main, 10)
		}
		if err := w.sendEvent(id, e); err != nil {
			return false, err
		}
	}
	return true, nil
}

// errEnded signals that a watch was canceled.
var errEnded = fmt.Errorf("the watch has ended")

func (w *watcher) sendEvent(id string, e mvcc.Event) error {
	if !e.Deleted {
		return w.send(id, "put", itemOf(e.KV))
	}
	item := deletedItem{ModRevision: e.KV.ModRevision}
	item.Key, item.KeyBase64 = textOrBytes(e.KV.Key)
	return w.send(id, "delete", item)
}

// send writes one event. The encoded JSON contains no line breaks, so the data fits on one line.
func (w *watcher) send(id, kind string, data any) error {
	if id != "" {
		if _, err := fmt.Fprintf(w, "id: %s\n", id); err != nil {
			return err
		}
	}
	if _, err := fmt.Fprintf(w, "event: %s\ndata: ", kind); err != nil {
		return err
	}
	if err := terminal.PrintJSON(w, data); err != nil {
		return err
	}
	_, err := io.WriteString(w, "\n")
	return err
}
