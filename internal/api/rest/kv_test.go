package rest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/keyspace"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/replica"
)

func send(
	t *testing.T, h http.Handler, method, target string, body io.Reader,
) *httptest.ResponseRecorder {
	t.Helper()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), method, target, body))
	return w
}

// Every byte value survives a round trip, in both keys and values.
func TestBinaryKeysAndValues(t *testing.T) {
	m := newFakeMember(t)
	h := New(allOf(m), nil)
	var all []byte
	for i := range 256 {
		all = append(all, byte(i))
	}
	for i := 0; i < 256; i += 32 {
		part := all[i : i+32]
		target := "/kv/" + url.PathEscape(string(part))
		if w := send(t, h, http.MethodPut, target,
			bytes.NewReader(part)); w.Code != http.StatusNoContent {
			t.Fatalf("put from %d: %d %s", i, w.Code, w.Body)
		}
		if w := send(t, h, http.MethodGet, target, nil); !bytes.Equal(w.Body.Bytes(), part) {
			t.Errorf("get from %d: %d %q", i, w.Code, w.Body)
		}
		if resp, err := m.Range(t.Context(), &pb.RangeRequest{Key: part}); err != nil ||
			len(resp.Kvs) != 1 {
			t.Errorf("from %d: the key was not stored unchanged: %v, %v", i, resp, err)
		}
	}
}

func TestKeyPathsAreNotCleaned(t *testing.T) {
	m := newFakeMember(t)
	s := httptest.NewServer(New(allOf(m), nil))
	defer s.Close()
	for _, key := range []string{"a//b", "a/../b", "/", "a/", "./a", "a%2Fb", "%2e%2e/x"} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, s.URL+"/kv/"+key,
			strings.NewReader(key))
		if err != nil {
			t.Fatal(err)
		}
		resp, err := s.Client().Do(req)
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
		want, err := url.PathUnescape(key)
		if err != nil {
			t.Fatal(err)
		}
		if w := send(t, New(allOf(m), nil), http.MethodGet, "/kv/"+
			url.PathEscape(want), nil); w.Body.String() != key {
			t.Errorf("put %s, %s; got %d %q", key, resp.Status, w.Code, w.Body)
		}
	}
}

// TestListingHasAllKeys lists more keys than fit into one limited listing: first in one
// request, and then by following the links during concurrent writes.
func TestListingHasAllKeys(t *testing.T) {
	m := newFakeMember(t)
	h := New(allOf(m), nil)
	for i := range maxListed + 1 {
		if w := send(t, h, http.MethodPut, fmt.Sprintf("/kv/k%06d",
			i), nil); w.Code != http.StatusNoContent {
			t.Fatal(w.Code)
		}
	}
	want := send(t, h, http.MethodGet, "/kv/?prefix", nil)
	if n := strings.Count(want.Body.String(), "\n"); n != maxListed+1 ||
		want.Header().Get("X-Kvorum-More") != "" {
		t.Errorf("%d keys, header %v", n, want.Header())
	}
	var all listing
	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/kv/?prefix", nil)
	r.Header.Set("Accept", "application/json")
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	if err := json.Unmarshal(w.Body.Bytes(), &all); err != nil || len(all.Items) != maxListed+1 ||
		all.More {
		t.Errorf("in JSON: %d keys, more %t, %v", len(all.Items), all.More, err)
	}
	for _, limit := range []int{3000, 1_000_000} {
		var got strings.Builder
		requests := 0
		for next := fmt.Sprintf("/kv/?prefix&limit=%d", limit); next != ""; requests++ {
			w := send(t, h, http.MethodGet, next, nil)
			got.WriteString(w.Body.String())
			link, found := strings.CutSuffix(w.Header().Get("Link"), `>; rel="next"`)
			if next = strings.TrimPrefix(link,
				"<"); found != (w.Header().Get("X-Kvorum-More") == "true") {
				t.Fatalf("link %q, header %v", link, w.Header())
			}
			send(t, h, http.MethodPut, fmt.Sprintf("/kv/k%06d-later", requests*limit+limit), nil)
		}
		if got.String() != want.Body.String() || requests < 2 {
			t.Errorf("limit %d: %d requests, %d keys", limit, requests,
				strings.Count(got.String(), "\n"))
		}
		want = send(t, h, http.MethodGet, "/kv/?prefix", nil)
	}
}

// fill writes keys whose values repeat their number.
func fill(t *testing.T, m *fakeMember, keys, valueBytes int) {
	t.Helper()
	for i := range keys {
		_, err := m.propose(t.Context(), &pb.InternalRaftRequest{Put: &pb.PutRequest{
			Key: fmt.Appendf(nil, "k%02d", i), Value: bytes.Repeat([]byte{'A' + byte(i)}, valueBytes),
		}})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// interceptedMember calls before ahead of each chunk of a range.
type interceptedMember struct {
	*fakeMember
	before func(chunk int) error
}

func (m interceptedMember) RangeStream(
	ctx context.Context, req *pb.RangeRequest, send func(*pb.RangeStreamResponse) error,
) error {
	chunk := 0
	return m.fakeMember.RangeStream(ctx, req, func(resp *pb.RangeStreamResponse) error {
		chunk++
		if err := m.before(chunk); err != nil {
			return err
		}
		return send(resp)
	})
}

// TestIncompleteListingIsAborted checks that a listing that fails midway does not look complete.
func TestIncompleteListingIsAborted(t *testing.T) {
	m := interceptedMember{newFakeMember(t), func(chunk int) error {
		if chunk > 1 {
			return store.ErrClosed
		}
		return nil
	}}
	fill(t, m.fakeMember, 3, 256<<10)
	s := httptest.NewServer(New(allOf(m), nil))
	t.Cleanup(s.Close)
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	resp, err := http.Get(s.URL + "/kv/?prefix")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if b, err := io.ReadAll(resp.Body); err == nil {
		t.Errorf("%d keys of 3, and no error", strings.Count(string(b), "\n"))
	}
}

// A listing of 12 MiB needs the memory for one value, and outlasts a compaction of its revision.
func TestListingIsStreamed(t *testing.T) {
	const keys, valueBytes = 24, 512 << 10
	fake, memory := newFakeMember(t), budget.New(64<<20)
	fill(t, fake, keys, valueBytes)
	var peakBytes int64
	m := interceptedMember{fake, func(chunk int) (err error) {
		peakBytes = max(peakBytes, memory.Used())
		if chunk == 1 {
			fill(t, fake, keys, 1)
			_, err = fake.propose(t.Context(), &pb.InternalRaftRequest{
				Compaction: &pb.CompactionRequest{Revision: fake.store.Revision()},
			})
		}
		return err
	}}
	ctx := budget.NewContext(t.Context(), memory.NewReservation(1))
	w := httptest.NewRecorder()
	New(allOf(m), nil).ServeHTTP(w,
		httptest.NewRequestWithContext(ctx, http.MethodGet, "/kv/?prefix", nil))
	var want strings.Builder
	for i := range keys {
		fmt.Fprintf(&want, "k%02d\t%s\n", i, strings.Repeat(string(rune('A'+i)), valueBytes))
	}
	if w.Body.String() != want.String() {
		t.Errorf("the listing has %d bytes, want %d", w.Body.Len(), want.Len())
	}
	// The read-ahead takes 4 MiB, because this budget is mostly unused.
	if peakBytes < 2*valueBytes || peakBytes > 7<<20 || memory.Used() != 0 {
		t.Errorf("the listing held up to %d bytes, and %d afterward", peakBytes, memory.Used())
	}
}

func TestTimeoutBoundsTheRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFakeMember(t)
		for method, target := range map[string]string{
			http.MethodGet: "/kv/k?timeout=250ms", http.MethodPut: "/kv/k?timeout=250ms",
			http.MethodDelete: "/kv/k?timeout=250ms",
		} {
			send(t, New(allOf(m), nil), method, target, nil)
			if deadline, ok := m.last.Deadline(); !ok ||
				time.Until(deadline) != 250*time.Millisecond {
				t.Errorf("%s: %v left, %v", method, time.Until(deadline), ok)
			}
		}
		send(t, New(allOf(m), nil), http.MethodGet, "/kv/k", nil)
		if _, ok := m.last.Deadline(); ok {
			t.Error("a request without a timeout parameter has a deadline, which the member " +
				"should set")
		}
	})
}

func TestStaleParameter(t *testing.T) {
	m := newFakeMember(t)
	for target, want := range map[string]bool{
		"/kv/k": false, "/kv/k?stale": true, "/kv/k?stale=true": true, "/kv/k?stale=0": false,
		"/kv/k?prefix": false, "/kv/k?prefix&stale": true,
	} {
		if send(t, New(allOf(m), nil), http.MethodGet, target, nil); m.stale != want {
			t.Errorf("%s: stale is %v", target, m.stale)
		}
	}
}

// A client that has half-closed its connection may still be reading, and would take an empty
// response for success.
func TestClientGone(t *testing.T) {
	m := newFakeMember(t)
	m.err = fmt.Errorf("%w: %w", replica.ErrUnknown, context.Canceled)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	w := httptest.NewRecorder()
	New(allOf(m), nil).ServeHTTP(w,
		httptest.NewRequestWithContext(ctx, http.MethodPut, "/kv/k", nil))
	if w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), `"unknown"`) {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}

func TestTruncatedBodyIsNotWritten(t *testing.T) {
	m := newFakeMember(t)
	broken := io.MultiReader(strings.NewReader("half"),
		iotest.ErrReader(errors.New("connection reset")))
	for name, c := range map[string]struct {
		handler http.Handler
		target  string
	}{"rest": {New(allOf(m), nil), "/kv/k"}, "raftexample": {NewRaftexample(allOf(m)), "/k"}} {
		w := send(t, c.handler, http.MethodPut, c.target, broken)
		if w.Code != http.StatusBadRequest || m.store.Keys() != 0 {
			t.Errorf("%s: %d %s, %d keys", name, w.Code, w.Body, m.store.Keys())
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("/kv/a%00?prefix&limit=3&timeout=1s", `"7"`, "*")
	f.Add("/kv/%zz?rev=-1", "W/\"x\"", "")
	f.Fuzz(func(_ *testing.T, target, match, none string) {
		u, err := url.ParseRequestURI(target)
		if err != nil {
			return
		}
		c := &call{
			request: &http.Request{
				URL: u, Header: http.Header{"If-Match": {match}, "If-None-Match": {none}},
			},
		}
		if c.parse() == nil {
			c.compares()
			keyspace.PrefixRange(string(c.key))
		}
	})
}
