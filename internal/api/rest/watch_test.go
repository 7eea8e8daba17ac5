package rest

import (
	"bufio"
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/member/admission"
)

// follow opens a watch. It returns a function that reads the next event as one line, and the
// response.
func follow(t *testing.T, url, last string) (next func() string, resp *http.Response) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	t.Cleanup(cancel)
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	if last != "" {
		req.Header.Set("Last-Event-ID", last)
	}
	resp, err = http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = resp.Body.Close() })
	lines := bufio.NewScanner(resp.Body)
	return func() string {
		var parts []string
		for lines.Scan() {
			if lines.Text() == "" {
				break
			}
			parts = append(parts, lines.Text())
		}
		return strings.Join(parts, " | ")
	}, resp
}

func TestWatch(t *testing.T) {
	m := newFakeMember(t)
	s := httptest.NewServer(New(allOf(m), nil))
	t.Cleanup(s.Close) // runs after the watches have been closed
	write := func(req *pb.InternalRaftRequest) {
		t.Helper()
		if _, err := m.propose(t.Context(), req); err != nil {
			t.Fatal(err)
		}
	}
	put := func(key, value string) *pb.PutRequest {
		return &pb.PutRequest{Key: []byte(key), Value: []byte(value)}
	}
	write(&pb.InternalRaftRequest{Put: put("a/1", "one")})
	now, resp := follow(t, s.URL+"/kv/a/?watch&prefix", "")
	if resp.StatusCode != http.StatusOK || resp.Header.Get("Content-Type") != "text/event-stream" ||
		resp.Header.Get("X-Kvorum-Revision") != "2" {
		t.Fatalf("%d %v", resp.StatusCode, resp.Header)
	}
	if _, resp := follow(t, s.URL+"/kv/a/1?watch", "99"); resp.StatusCode != http.StatusGone {
		t.Errorf("Last-Event-ID ahead of the cluster: status %d, want 410", resp.StatusCode)
	}
	past, _ := follow(t, s.URL+"/kv/a/1?watch&rev=1", "")
	if a, b := now(), past(); a != "id: 2" || b != "id: 0" {
		t.Errorf("the initial resume points are %q, %q", a, b)
	}
	write(&pb.InternalRaftRequest{Txn: &pb.TxnRequest{Success: []*pb.RequestOp{
		{Request: &pb.RequestOp_RequestPut{RequestPut: put("a/1", "two\nlines")}},
		{Request: &pb.RequestOp_RequestPut{RequestPut: put("a/2", "\xff")}},
	}}})
	write(&pb.InternalRaftRequest{DeleteRange: &pb.DeleteRangeRequest{Key: []byte("a/1")}})
	const (
		one     = `event: put | data: {"key":"a/1","value":"one","create_revision":2,"mod_revision":2,"version":1}`
		changed = `event: put | data: {"key":"a/1","value":"two\nlines","create_revision":2,"mod_revision":3,"version":2}`
		bytes   = `event: put | data: {"key":"a/2","value_base64":"/w==","create_revision":3,"mod_revision":3,"version":1}`
		gone    = `event: delete | data: {"key":"a/1","mod_revision":4}`
	)
	// Only the last event of a revision has an ID, so that no client resumes in the middle of a
	// revision.
	for i, want := range []string{changed, "id: 3 | " + bytes, "id: 4 | " + gone} {
		if got := now(); got != want {
			t.Errorf("prefix, event %d: %s\nwant %s", i, got, want)
		}
	}
	for i, want := range []string{"id: 2 | " + one, "id: 3 | " + changed, "id: 4 | " + gone} {
		if got := past(); got != want {
			t.Errorf("from the past, event %d: %s\nwant %s", i, got, want)
		}
	}
	again, _ := follow(t, s.URL+"/kv/?watch&prefix&rev=1", "3")
	if got := again(); got != "id: 3" {
		t.Errorf("the resume point: %s", got)
	}
	if got := again(); got != "id: 4 | "+gone {
		t.Errorf("after the last event: %s", got)
	}
	write(&pb.InternalRaftRequest{Compaction: &pb.CompactionRequest{Revision: 4}})
	late, resp := follow(t, s.URL+"/kv/a/1?watch&rev=3", "")
	if got := late(); resp.StatusCode != http.StatusGone || !strings.Contains(got, `"compacted"`) ||
		!strings.Contains(got, "before revision 4") {
		t.Errorf("compacted: %d %s", resp.StatusCode, got)
	}
	if last, resp := follow(t, s.URL+
		"/kv/a/1?watch", "x"); resp.StatusCode != http.StatusBadRequest {
		t.Errorf("a bad id: %d %s", resp.StatusCode, last())
	}
}

// TestWatchWhileTheMemberStops checks that a new watch that needs history fails with 503, and that
// an open watch is closed without an error event.
func TestWatchWhileTheMemberStops(t *testing.T) {
	m := newFakeMember(t)
	put := &pb.PutRequest{Key: []byte("a"), Value: []byte("one")}
	if _, err := m.propose(t.Context(), &pb.InternalRaftRequest{Put: put}); err != nil {
		t.Fatal(err)
	}
	if err := m.store.Close(); err != nil {
		t.Fatal(err)
	}
	if w := send(t, New(allOf(m), nil), http.MethodGet, "/kv/a?watch&rev=2", nil); w.Code !=
		http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), `"stopped"`) {
		t.Errorf("%d %s", w.Code, w.Body)
	}
	w := httptest.NewRecorder()
	open := &watcher{
		call:   &call{ResponseWriter: w},
		peeked: &watch.Response{Canceled: true, Reason: store.ErrClosed},
	}
	if _, err := open.sendNext(); err == nil || w.Body.Len() > 0 {
		t.Errorf("%v, %q", err, w.Body)
	}
}

// TestWatchIsAuthorized checks that an authorization error from the member is returned.
func TestWatchIsAuthorized(t *testing.T) {
	m := newFakeMember(t)
	m.denied = auth.ErrPermissionDenied
	h := New(allOf(m), nil)
	if w := send(t, h, http.MethodGet, "/kv/a?watch", nil); w.Code != http.StatusForbidden ||
		w.Header().Get("Content-Type") != "application/json" {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}

// TestWatchLimit checks that the limit is enforced and that a closed watch frees its slot.
func TestWatchLimit(t *testing.T) {
	h := &kvHandler{member: allOf(newFakeMember(t)), watches: admission.NewPool("watches", 1)}
	h.watches.Acquire(admission.HostAt("192.0.2.1:1"), nil)
	if w := send(t, h, http.MethodGet, "/kv/a?watch", nil); w.Code != http.StatusTooManyRequests {
		t.Errorf("a watch above the limit: %d %s", w.Code, w.Body)
	}
	h.watches.Release(admission.HostAt("192.0.2.1:1"))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodGet, "/kv/a?watch", nil))
	if n := h.watches.Usage(admission.Root).Used; w.Code != http.StatusOK || n != 0 {
		t.Errorf("the last allowed watch: status %d, and %d watches afterward", w.Code, n)
	}
}

// TestWatchHeartbeats checks that an idle watch periodically sends a comment and its resume point.
func TestWatchHeartbeats(t *testing.T) {
	m := newFakeMember(t)
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*heartbeatInterval+time.Second)
		defer cancel()
		w := httptest.NewRecorder()
		New(allOf(m), nil).ServeHTTP(w,
			httptest.NewRequestWithContext(ctx, http.MethodGet, "/kv/a?watch", nil))
		if got := w.Body.String(); got != "id: 1\n\n:\n\nid: 1\n\n:\n\nid: 1\n\n" || !w.Flushed {
			t.Errorf("got %q, flushed %v", got, w.Flushed)
		}
	})
}
