package console

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/internal/api/etcd"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/cluster/traffic"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/member/access"
	"github.com/kvorum/kvorum/internal/member/maintenance"
	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// fakeMember returns a cluster view that tests can modify.
type fakeMember struct {
	Local
	AccountService
	KeyService
	etcd.WatchService
	LeaseService
	ClusterService
	MaintenanceService
	etcd.SnapshotService
	MonitorService
	Reports
	mu        sync.Mutex
	view      monitor.ClusterView
	collected int
	authErr   error
	done      chan struct{}
	hub       *watch.Hub
	permit    func(watch.Spec) error

	accounts access.KnownAccounts
	allowed  access.AllowedKeys
}

func newFakeMember() *fakeMember {
	all := []access.KeyRange{{Key: []byte{0}, End: []byte{0}}}
	return &fakeMember{
		done: make(chan struct{}), allowed: access.AllowedKeys{Read: all, Write: all},
		view: monitor.ClusterView{
			Health:    health.Report{Serving: true},
			ClusterID: "c", Version: "3.7.0", Asked: "a", Leader: "a", Term: 2,
			Members: []monitor.MemberView{
				{ID: "a", Name: "one", ClientURLs: []string{"http://h:1"}, Role: "leader"},
				{ID: "b", Role: "follower"},
			}},
	}
}

func (m *fakeMember) Members() []store.Member {
	urls := []string{"http://10.0.0.1:2379", "unix://x", "http://[::1]:1"}
	return []store.Member{{ClientURLs: urls}}
}

func (*fakeMember) KubernetesResources() ([]monitor.Resource, int64) { return nil, 0 }

func (m *fakeMember) LocalTop(_, _ time.Time) traffic.Report {
	return traffic.Report{
		Clients:  []traffic.Client{},
		Prefixes: []traffic.Prefix{{Prefix: []byte("jobs/"), Load: traffic.Load{Writes: 0.1}}},
	}
}

func (m *fakeMember) Done() <-chan struct{} { return m.done }

func (m *fakeMember) ID() group.MemberID { return 0xa }

func (m *fakeMember) RaftState(context.Context) (maintenance.RaftState, error) {
	return maintenance.RaftState{LogStatus: replica.LogStatus{Last: 90, Durable: 50}}, m.authErr
}

func (m *fakeMember) RequireAdmin(context.Context) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.authErr
}

func (m *fakeMember) RequireReader(ctx context.Context, _, _ []byte) error {
	return m.RequireAdmin(ctx)
}

func (m *fakeMember) SignIn(context.Context, string, string) (string, error) { return "", m.authErr }

func (m *fakeMember) SignOut(context.Context, string) error { return m.authErr }

func (m *fakeMember) RequireUser(ctx context.Context) error { return m.RequireAdmin(ctx) }

func (m *fakeMember) AllowedKeys(context.Context) (access.AllowedKeys, error) {
	return m.allowed, nil
}

func (m *fakeMember) Revision() int64        { return 9 }
func (m *fakeMember) CompactRevision() int64 { return -1 }

func (m *fakeMember) NewWatch(context.Context) *watch.Stream {
	return m.hub.NewGuardedStream(m.permit)
}

func (m *fakeMember) View(context.Context) monitor.ClusterView {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.collected++
	view := m.view
	view.Members = append([]monitor.MemberView{}, m.view.Members...)
	return view
}

func (m *fakeMember) change(change func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change()
}

func do(h http.Handler, method, target string) string {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(method, target, nil))
	return fmt.Sprintf("%d %s %s", w.Code, w.Header().Get("Content-Type"),
		strings.TrimSpace(w.Body.String()))
}

func TestPaths(t *testing.T) {
	m := newFakeMember()
	h := New(allOf(m), Config{})
	for _, c := range []struct{ method, target, want string }{
		{
			"GET", "/console/v1/cluster",
			`200 application/json {"cluster_id":"c","version":"3.7.0","asked":"a","leader":"a","term":2,"members":[{"id":"a",`,
		},
		{
			"GET", "/console/v1/members", `200 application/json {"asked":"a","revision":9,"majority":true,"members":[` +
				`{"id":"a","name":"one","client_urls":["http://h:1"]},` +
				`{"id":"b","name":"","client_urls":null}],"alarms":[],` +
				`"verdict":{"text":"Reads and writes are available."}}`,
		},
		{"HEAD", "/console/v1/cluster", "200 application/json"},
		{"HEAD", "/console/v1/events", "200 text/event-stream"},
		{"POST", "/console/v1/cluster", `405 application/json {"error":"method_not_allowed"`},
		{"DELETE", "/console/v1/events", `405 application/json`},
		{
			"GET", "/console/v1/x",
			`404 application/json {"error":"not_found","message":"no such path: expected /console/v1/cluster, /console/v1/events, /console/v1/member, /console/v1/entries or /console/v1/archive"}`,
		},
	} {
		if got := do(h, c.method, c.target); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s %s:\n got %s\nwant %s", c.method, c.target, got, c.want)
		}
	}
	m.view.Alarms = []monitor.AlarmView{{Member: "a", Alarm: "NOSPACE"}}
	if got := do(New(allOf(m), Config{}), "GET", "/console/v1/members"); !strings.Contains(got,
		`"alarms":[{"member":"a","alarm":"NOSPACE"}],"verdict":{"severity":"critical"`) {
		t.Errorf("the alarm is missing: %s", got)
	}
	m.authErr = auth.ErrPermissionDenied
	for _, path := range []string{"/console/v1/cluster", "/console/v1/events", "/console/v1/member",
		"/console/v1/entries", "/console/v1/archive", "/console/v1/x", "/console/v1/members", "/console/v1/changes"} {
		if got := do(h, "GET", path); !strings.HasPrefix(got, "403 ") {
			t.Errorf("%s as a non-root user: %s", path, got)
		}
	}
}

// TestViewIsCollectedOncePerInterval checks that concurrent clients share one collection.
func TestViewIsCollectedOncePerInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFakeMember()
		f := newViewCache(m.View)
		for range 3 {
			var wait sync.WaitGroup
			for range 50 {
				wait.Go(func() {
					if view, err := f.get(t.Context()); err != nil || view.Leader != "a" {
						t.Errorf("%+v, %v", view, err)
					}
				})
			}
			wait.Wait()
			time.Sleep(interval)
		}
		if m.collected != 3 {
			t.Errorf("collected %d times in three intervals", m.collected)
		}
		f.collect = func(context.Context) monitor.ClusterView {
			time.Sleep(time.Second) // a member hangs
			return monitor.ClusterView{Leader: "b"}
		}
		ctx, cancel := context.WithCancelCause(t.Context())
		gone := errors.New("gone")
		cancel(gone)
		if _, err := f.get(ctx); !errors.Is(err, gone) {
			t.Errorf("a canceled request: %v", err)
		}
		began := time.Now()
		if view, _ := f.getPromptly(t.Context()); view.Leader != "a" ||
			time.Since(began) != promptWait {
			t.Errorf("a prompt request got leader %q after %v", view.Leader, time.Since(began))
		}
		if view, _ := f.get(t.Context()); view.Leader != "b" {
			t.Errorf("a request got the outdated leader %q", view.Leader)
		}
		time.Sleep(maxPromptAge)
		began = time.Now()
		if _, _ = f.getPromptly(t.Context()); time.Since(began) != time.Second {
			t.Errorf("a prompt request accepted a view older than %v", maxPromptAge)
		}
	})
}

// streamClient is a client of an event stream.
type streamClient struct {
	*io.PipeWriter
	header http.Header
	lines  *bufio.Scanner
	end    context.CancelFunc
}

func (l *streamClient) Header() http.Header              { return l.header }
func (l *streamClient) WriteHeader(int)                  {}
func (l *streamClient) Flush()                           {}
func (l *streamClient) SetWriteDeadline(time.Time) error { return nil }
func (l *streamClient) FlushError() error                { return nil }
func (l *streamClient) Write(b []byte) (int, error)      { return l.PipeWriter.Write(b) }

func openEvents(t *testing.T, h http.Handler) *streamClient { return openStream(t, h, eventsPath) }

func openStream(t *testing.T, h http.Handler, path string) *streamClient {
	r, w := io.Pipe()
	l := &streamClient{PipeWriter: w, header: http.Header{}, lines: bufio.NewScanner(r)}
	var ctx context.Context
	ctx, l.end = context.WithCancel(t.Context())
	go func() {
		h.ServeHTTP(l, httptest.NewRequest("GET", path, nil).WithContext(ctx))
		w.Close()
	}()
	return l
}

// next returns the next event as one line.
func (l *streamClient) next() string {
	var text []string
	for l.lines.Scan() {
		if l.lines.Text() == "" {
			return strings.Join(text, " ")
		}
		text = append(text, l.lines.Text())
	}
	return "end"
}

// TestEvents checks that a stream sends the full view first and then the changes, sends heartbeats
// when idle, and ends when the caller loses authorization.
func TestEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFakeMember()
		l := openEvents(t, New(allOf(m), Config{}))
		expect := func(start string, parts ...string) {
			t.Helper()
			got := l.next()
			if !strings.HasPrefix(got, start) {
				t.Fatalf("got  %s\nwant %s", got, start)
			}
			for _, part := range parts {
				if !strings.Contains(got, part) {
					t.Errorf("%s\nhas no %s", got, part)
				}
			}
		}
		expect("id: 1 event: cluster data: {", `"leader":"a"`, `{"id":"b"`)
		m.change(func() { m.view.Members[1].Applied = 7 })
		expect(`id: 2 event: members data: {"members":[{"id":"b"`, `"applied_index":7`)
		m.change(func() { m.view.Leader = "b" })
		expect("id: 3 event: cluster data: {", `"leader":"b"`)
		m.change(func() { m.view.Members = m.view.Members[:1] })
		expect("id: 4 event: cluster data: {")
		began := time.Now()
		expect(":")
		if silent := time.Since(began); silent != heartbeatInterval {
			t.Errorf("silent for %v", silent)
		}
		m.change(func() { m.authErr = auth.ErrInvalidToken })
		expect("id: 5 event: end data: {")
		expect("end")
	})
}

// TestStreamsAreBounded checks that maxStreams is enforced, that a closed stream frees its slot,
// and that stopping the member closes all streams.
func TestStreamsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFakeMember()
		h := New(allOf(m), Config{})
		var all []*streamClient
		for range maxStreams {
			l := openEvents(t, h)
			l.next()
			all = append(all, l)
		}
		if got := do(h, "GET", "/console/v1/events"); !strings.HasPrefix(got,
			"429 application/json") {
			t.Errorf("a stream above the limit: %s", got)
		}
		all[0].end()
		synctest.Wait()
		l := openEvents(t, h)
		if got := l.next(); !strings.HasPrefix(got, "id: 1 event: cluster") {
			t.Errorf("after a stream was closed: %s", got)
		}
		close(m.done)
		for _, l := range append(all[1:], l) {
			if got := l.next(); got != "end" {
				t.Errorf("after the member stopped: %s", got)
			}
		}
	})
}

// allOf returns a Member whose services are all served by one fake.
func allOf(m interface {
	Local
	Authorizer
	AccountService
	KeyService
	etcd.WatchService
	LeaseService
	ClusterService
	MaintenanceService
	etcd.SnapshotService
	MonitorService
	Reports
}) *Member {
	return &Member{
		Local: m, Auth: m, Accounts: m, Keys: m, Watches: m, Leases: m, Cluster: m, Maintenance: m,
		Snapshots: m, Monitor: m, Reports: m,
	}
}
