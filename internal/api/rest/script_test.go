package rest

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/request"
	"github.com/kvorum/kvorum/replica"
)

// memberErrors are the errors that a script can make the member return.
var memberErrors = map[string]error{
	"none":       nil,
	"no-leader":  replica.ErrNoLeader,
	"unknown":    replica.ErrUnknown,
	"overloaded": replica.ErrOverloaded,
	"no-space":   store.ErrNoSpace,
	"corrupt":    store.ErrCorrupt,
	"not-sent":   replica.ErrNotSent,
	"stopped":    replica.ErrStopped,
	"closed":     store.ErrClosed,
	"timed-out":  replica.ErrTimedOut,
	"timeout":    local.ErrTimeout,
	"deadline":   context.DeadlineExceeded,
	"too-large":  request.ErrRequestTooLarge,
	"odd":        fmt.Errorf("something odd"),
}

// TestScripts runs the scripts in testdata, which have these commands:
//
//	http [raftexample]   the input is a line with method and target, the headers, an empty
//	                     line, and the body as a Go string literal
//	member error=NAME leader=BOOL
//	compact rev=N
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		m := newFakeMember(t)
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			switch d.Cmd {
			case "http":
				handler := New(allOf(m), nil)
				if d.HasArg("raftexample") {
					handler = NewRaftexample(allOf(m))
				}
				return exchange(t, handler, d.Input)
			case "member":
				return setMember(t, m, d)
			case "compact":
				var rev int64
				d.ScanArgs(t, "rev", &rev)
				if _, err := m.propose(t.Context(),
					&pb.InternalRaftRequest{
						Compaction: &pb.CompactionRequest{Revision: rev},
					}); err != nil {
					return err.Error()
				}
				return "ok"
			}
			d.Fatalf(t, "unknown command %s", d.Cmd)
			return ""
		})
	})
}

func setMember(t *testing.T, m *fakeMember, d *datadriven.TestData) string {
	var name string
	d.ScanArgs(t, "error", &name)
	err, ok := memberErrors[name]
	if !ok {
		d.Fatalf(t, "unknown error %s", name)
	}
	m.err, m.leader = err, true
	d.MaybeScanArgs(t, "leader", &m.leader)
	return "ok"
}

// exchange sends a request and formats the response: the status, the sorted headers, and the body
// as a Go string literal.
func exchange(t *testing.T, handler http.Handler, input string) string {
	t.Helper()
	head, body, _ := strings.Cut(input+"\n", "\n\n")
	body = strings.TrimSuffix(body, "\n")
	if body != "" {
		var err error
		if body, err = strconv.Unquote(body); err != nil {
			t.Fatalf("body %s: %v", body, err)
		}
	}
	raw := strings.Replace(head, "\n", " HTTP/1.1\nHost: h\n", 1)
	if !strings.Contains(head, "\n") {
		raw = head + " HTTP/1.1\nHost: h"
	}
	raw = strings.TrimRight(raw, "\n") + fmt.Sprintf("\nContent-Length: %d\n\n", len(body))
	req, err := http.ReadRequest(bufio.NewReader(strings.NewReader(strings.ReplaceAll(raw, "\n",
		"\r\n") + body)))
	if err != nil {
		t.Fatalf("%s: %v", raw, err)
	}
	w := httptest.NewRecorder()
	handler.ServeHTTP(w, req.WithContext(t.Context()))
	return responseText(w)
}

func responseText(w *httptest.ResponseRecorder) string {
	var out strings.Builder
	fmt.Fprintf(&out, "%d %s\n", w.Code, http.StatusText(w.Code))
	var names []string
	for name := range w.Header() {
		names = append(names, name)
	}
	slices.Sort(names)
	for _, name := range names {
		for _, value := range w.Header()[name] {
			fmt.Fprintf(&out, "%s: %s\n", name, value)
		}
	}
	if b := w.Body.String(); b != "" {
		fmt.Fprintf(&out, "%q\n", b)
	}
	return out.String()
}

// TestErrorTableIsComplete checks that every row has a status, a code and a message.
func TestErrorTableIsComplete(t *testing.T) {
	for _, row := range table {
		if f := toAPIError(fmt.Errorf("put: %w", row.err)); f.status != row.status || f.code == "" ||
			f.message == "" {
			t.Errorf("%v is converted to %+v", row.err, f)
		}
	}
	if f := toAPIError(store.ErrCompacted); f.status != http.StatusGone {
		t.Errorf("compacted: %+v", f)
	}
}
