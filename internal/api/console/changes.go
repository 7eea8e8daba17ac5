package console

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/api/rest"
	"github.com/kvorum/kvorum/internal/kv/attribution"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	changesPath       = dataPath + "changes"
	latestChangesPath = dataPath + "latest-changes"
	// changesInterval is the minimum time between events of a change stream. An event lists at most
	// maxReported changes. Further changes, and changes to keys longer than maxReportedKeyBytes,
	// are only counted.
	changesInterval     = 250 * time.Millisecond
	maxReported         = 20
	maxReportedKeyBytes = 1 << 10
	// gatherInterval is how often the watch is drained between events. The watch hub keeps only
	// a few MiB of changes in memory; a watcher that falls further behind causes reads of the
	// store's history.
	gatherInterval = 50 * time.Millisecond
	// maxGatherTime limits the time spent draining the watch. Remaining changes are skipped.
	maxGatherTime = 100 * time.Millisecond
	// authCheckInterval is how often the caller's permissions are checked again.
	authCheckInterval = time.Second
)

// changesEvent is the data of a "changes" event.
type changesEvent struct {
	// Changes lists the latest changes, newest first. LeftOut is the number of other changes since
	// the previous event.
	Changes []keyChange `json:"changes"`
	LeftOut int64       `json:"left_out"`
}

// keyChange is a change without its value. As in the JSON gateway, keys are base64-encoded and
// lease IDs are decimal strings.
type keyChange struct {
	Revision int64  `json:"revision"`
	Key      []byte `json:"key"`
	Deleted  bool   `json:"deleted,omitempty"`
	Size     int    `json:"size_bytes"`
	Lease    string `json:"lease,omitempty"`
	// Attribution is nil if the source of the change is unknown.
	Attribution *keyspb.Attribution `json:"attribution,omitempty"`
}

func keyChangeOf(e mvcc.Event) keyChange {
	c := keyChange{
		Revision: e.Revision.Main, Key: e.KV.Key, Deleted: e.Deleted, Size: len(e.KV.Value),
		Attribution: attribution.Decode(e.Attribution),
	}
	if e.KV.Lease != 0 {
		c.Lease = fmt.Sprint(e.KV.Lease)
	}
	return c
}

func (h *handler) serveChanges(w http.ResponseWriter, r *http.Request) {
	ctx := r.Context()
	spec := watch.Spec{Key: []byte{0}, End: []byte{0}}
	if key := r.URL.Query().Get("key"); key != "" {
		spec = watch.Spec{Key: []byte(key)}
	}
	if err := h.member.Auth.RequireReader(ctx, spec.Key, spec.End); err != nil {
		rest.Fail(w, err)
		return
	}
	h.serveStream(w, r, h.changes, func(out *sender) {
		s := &changeStream{sender: out, member: h.member, spec: spec}
		defer func() { s.watch.Close() }() // begin may have replaced s.watch
		if err := s.begin(ctx); err != nil {
			rest.Fail(w, err)
			return
		}
		s.run(ctx)
	})
}

// latestChanges is the response of latestChangesPath.
type latestChanges struct {
	changesEvent
	// Revision is the revision up to which changes have been counted.
	Revision int64 `json:"revision"`
}

// latestChanges is the polled form of serveChanges: it returns the latest changes after a revision.
// It reads at most maxReported revisions, and counts each earlier one as one change.
func (h *handler) latestChanges(q *query) (any, error) {
	ctx, now := q.r.Context(), h.member.Local.Revision()
	after := q.number("after", now, 0)
	if q.err != nil {
		return nil, nil
	}
	spec := watch.Spec{Key: []byte{0}, End: []byte{0}}
	if err := h.member.Auth.RequireReader(ctx, spec.Key, spec.End); err != nil {
		return nil, err
	}
	s := &changeStream{member: h.member, spec: spec, revision: after}
	if after < now {
		spec.Start = max(after+1, now-maxReported+1, h.member.Keys.CompactRevision())
		s.revision, s.pending = spec.Start-1, spec.Start-1-after
		s.watch = h.member.Watches.NewWatch(ctx)
		defer func() { s.watch.Close() }() // gather may replace s.watch
		s.watch.Create(spec)
		if created := s.watch.Next(); created.Canceled {
			return nil, created.Reason
		}
		if err := s.gather(ctx); err != nil {
			return nil, err
		}
	}
	return latestChanges{s.take(), s.revision}, nil
}

// changeStream reports key changes to one client. Regardless of the write rate, each event lists
// only a few changes and counts the rest.
type changeStream struct {
	*sender
	member *Member
	spec   watch.Spec // all keys, or a single key
	watch  *watch.Stream
	// revision is the revision up to which changes have been counted.
	revision int64
	// newest holds the latest changes since the previous event, oldest first.
	newest  []keyChange
	pending int64
}

// begin starts a new watch at the current revision. Each revision skipped since the previous watch
// counts as one change, whichever keys it modified.
func (s *changeStream) begin(ctx context.Context) error {
	if s.watch != nil {
		s.watch.Close()
	}
	s.watch = s.member.Watches.NewWatch(ctx)
	s.watch.Create(s.spec)
	created := s.watch.Next()
	if created.Canceled {
		return created.Reason
	}
	if missed := created.Revision - s.revision; s.revision > 0 && missed > 0 {
		s.pending += missed
		s.newest = s.newest[:0] // these are older than the skipped changes
	}
	s.revision = created.Revision
	return nil
}

// run sends events until the client disconnects, the member stops, or the caller loses read
// permission.
func (s *changeStream) run(ctx context.Context) {
	allow := time.Tick(authCheckInterval)
	err := s.flush() // an empty event shows the client that the watch has started
	for err == nil {
		select {
		case <-s.watch.Wake():
			if err = s.gather(ctx); err != nil || s.pending == 0 {
				continue
			}
			if err = s.flush(); err == nil {
				err = s.pause(ctx)
			}
		case <-allow:
			if s.member.Auth.RequireReader(ctx, s.spec.Key, s.spec.End) != nil {
				s.end()
				return
			}
			err = s.heartbeat()
		case <-s.member.Local.Done():
			return
		case <-ctx.Done():
			return
		}
	}
	if s.member.Auth.RequireReader(ctx, s.spec.Key, s.spec.End) != nil {
		s.end() // report that the caller has lost read permission
	}
}

// pause waits for changesInterval and keeps draining the watch in that time. Any change that
// arrives wakes run again.
func (s *changeStream) pause(ctx context.Context) error {
	tick := time.Tick(gatherInterval)
	for range changesInterval / gatherInterval {
		if !wait.On(ctx, tick) {
			return context.Cause(ctx)
		}
		if err := s.gather(ctx); err != nil {
			return err
		}
	}
	return nil
}

// gather drains the pending watch responses.
func (s *changeStream) gather(ctx context.Context) error {
	for began := time.Now(); ; {
		r := s.watch.Next()
		switch {
		case r == nil:
			return nil
		case r.Canceled && r.CompactRevision == 0:
			return r.Reason
		case r.Canceled: // the watch fell behind a compaction
			return s.begin(ctx)
		}
		s.record(r)
		if time.Since(began) > maxGatherTime {
			return s.begin(ctx)
		}
	}
}

func (s *changeStream) record(r *watch.Response) {
	events := r.Events()
	s.revision = r.Revision
	s.pending += int64(len(events))
	if len(events) >= maxReported {
		s.newest = s.newest[:0]
	}
	for _, e := range events[max(0, len(events)-maxReported):] {
		if len(e.KV.Key) > maxReportedKeyBytes {
			continue
		}
		if len(s.newest) == maxReported {
			s.newest = append(s.newest[:0], s.newest[1:]...)
		}
		s.newest = append(s.newest, keyChangeOf(e))
	}
}

// flush sends the changes since the previous event.
func (s *changeStream) flush() error { return s.event("changes", s.take()) }

// take returns the changes since the previous call.
func (s *changeStream) take() changesEvent {
	event := changesEvent{
		Changes: make([]keyChange, 0, len(s.newest)), LeftOut: s.pending - int64(len(s.newest)),
	}
	for i := len(s.newest) - 1; i >= 0; i-- {
		event.Changes = append(event.Changes, s.newest[i])
	}
	s.newest, s.pending = s.newest[:0], 0
	return event
}
