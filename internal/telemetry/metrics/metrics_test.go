package metrics

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/api/grpcserver"
	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/space"
)

var _ local.Observer = (*Metrics)(nil)

// scrape returns the body of /metrics.
func scrape(m *Metrics) string {
	w := httptest.NewRecorder()
	m.Handler().ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	return w.Body.String()
}

// value returns the value of a series.
func value(t *testing.T, text, series string) float64 {
	t.Helper()
	for line := range strings.Lines(text) {
		if rest, ok := strings.CutPrefix(line, series+" "); ok {
			n, err := strconv.ParseFloat(strings.TrimSpace(rest), 64)
			if err != nil {
				t.Fatal(err)
			}
			return n
		}
	}
	t.Errorf("%s is not served", series)
	return 0
}

// openMember starts a single member in memory.
func openMember(t *testing.T, m *Metrics) *member.Server {
	t.Helper()
	s, err := member.Open(member.Config{FS: vfs.NewMem(), DataDir: "d",
		Hooks: member.Hooks{Observer: m}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
		m.Close()
	})
	m.Watch(s)
	<-s.Ready()
	for m.leaders.Load() == 0 { // counted asynchronously
		runtime.Gosched()
	}
	return s
}

// kinds returns the type of each metric in a scrape.
func kinds(text string) map[string]string {
	out := make(map[string]string)
	for line := range strings.Lines(text) {
		if f := strings.Fields(line); len(f) == 4 && f[1] == "TYPE" {
			out[f[2]] = f[3]
		}
	}
	return out
}

var tableRow = regexp.MustCompile("(?m)^\\| `([a-z_]+)` \\|")

// section returns the names in the tables of a section of docs/reference/metrics.md.
func section(t *testing.T, heading string) []string {
	t.Helper()
	doc, err := os.ReadFile("../../../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	_, text, found := strings.Cut(string(doc), "\n## "+heading+"\n")
	if !found {
		t.Fatalf("docs/reference/metrics.md has no section %q", heading)
	}
	text, _, _ = strings.Cut(text, "\n## ")
	var names []string
	for _, match := range tableRow.FindAllStringSubmatch(text, -1) {
		names = append(names, match[1])
	}
	return names
}

// exercised returns the metrics of a single member that has seen every kind of event.
func exercised(t *testing.T) *Metrics {
	t.Helper()
	m := New(Config{
		Version: "1", Extensive: true,
		Features: []Feature{{Name: "CompactHashCheck", Stage: "ALPHA"}},
	})
	m.Services(map[string]grpc.ServiceInfo{
		"etcdserverpb.KV": {Methods: []grpc.MethodInfo{{Name: "Put"}, {Name: "Range"}}},
		"etcdserverpb.Watch": {
			Methods: []grpc.MethodInfo{{Name: "Watch", IsClientStream: true, IsServerStream: true}},
		},
	})
	quota := &keyspb.QuotaSetRequest{Prefix: []byte("\xff"), MaxKeys: 1, MaxBytes: 1}
	if _, err := openMember(t, m).Keys.QuotaSet(t.Context(), quota); err != nil {
		t.Fatal(err)
	}
	m.Promoted(membership.ErrLearnerNotReady)
	for _, err := range []error{nil, local.ErrTimeout} {
		m.StateSent(2, time.Second, err)
		m.StateReceived(2, time.Second, err)
	}
	m.Check("livez", "serializable_read", true)
	m.RoundTrip(2, time.Millisecond)
	_, _ = m.rpcs.unary(t.Context(), &pb.PutRequest{},
		&grpc.UnaryServerInfo{FullMethod: "/etcdserverpb.KV/Put"},
		func(context.Context, any) (any, error) { return nil, nil })
	return m
}

// TestNamesMatchEtcd compares the served metrics with etcd's, except those that
// docs/reference/metrics.md lists as left out.
func TestNamesMatchEtcd(t *testing.T) {
	served := kinds(scrape(exercised(t)))
	left := section(t, "Left out")
	list, err := os.ReadFile("testdata/etcd")
	if err != nil {
		t.Fatal(err)
	}
	var etcds []string
	for line := range strings.Lines(string(list)) {
		f := strings.Fields(line)
		if len(f) != 2 {
			continue
		}
		kind, name := f[0], f[1]
		etcds = append(etcds, name)
		switch got := served[name]; {
		case got == "" && !slices.Contains(left, name) && !slices.Contains(clustered, name):
			t.Errorf("%s is not served, and docs/reference/metrics.md does not say why", name)
		case got != "" && slices.Contains(left, name):
			t.Errorf("%s is served, but docs/reference/metrics.md lists it as left out", name)
		case got != "" && got != kind:
			t.Errorf("%s is a %s, in etcd a %s", name, got, kind)
		}
	}
	if len(etcds) < 90 {
		t.Fatalf("only %d names are in the list", len(etcds))
	}
}

// clustered lists the metrics that are served only with peers, an alarm or a migration.
var clustered = []string{
	"etcd_network_active_peers", "etcd_network_peer_sent_bytes_total",
	"etcd_network_peer_received_bytes_total",
	"etcd_network_disconnected_peers_total", "etcd_network_snapshot_send_inflights_total",
	"etcd_network_snapshot_receive_inflights_total",
	"etcd_network_peer_sent_failures_total", "etcd_debugging_server_alarms",
	"process_network_receive_bytes_total", "process_network_transmit_bytes_total",
	"kvorum_migration_phase",
}

func TestMemberIsMeasured(t *testing.T) {
	m := New(Config{})
	s := openMember(t, m)
	for i := range 3 {
		if _, err := s.Keys.Put(t.Context(), &pb.PutRequest{
			Key: []byte{'a' + byte(i)}, Value: []byte("1234"),
		}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := s.Keys.DeleteRange(t.Context(),
		&pb.DeleteRangeRequest{Key: []byte("a")}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Keys.Range(t.Context(), &pb.RangeRequest{Key: []byte("b")}); err != nil {
		t.Fatal(err)
	}
	grant, err := s.Leases.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{TTL: 100})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Leases.LeaseKeepAlive(t.Context(),
		&pb.LeaseKeepAliveRequest{ID: grant.ID}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Leases.LeaseRevoke(t.Context(),
		&pb.LeaseRevokeRequest{ID: grant.ID}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Maintenance.HashKV(t.Context(), &pb.HashKVRequest{}); err != nil {
		t.Fatal(err)
	}
	if err := s.Snapshots.Snapshot(t.Context(),
		func(*pb.SnapshotResponse) error { return nil }); err != nil {
		t.Fatal(err)
	}
	stream := s.Watches.NewWatch(t.Context())
	defer stream.Close()
	stream.Create(watch.Spec{Key: []byte("c"), Start: 1})
	for stream.Next() != nil {
		continue
	}
	m.Health(true)
	m.Health(false)
	text := scrape(m)
	for series, want := range map[string]float64{
		"etcd_server_has_leader": 1, "etcd_server_is_leader": 1, "etcd_server_is_learner": 0,
		"etcd_server_leader_changes_seen_total": 1,
		"etcd_mvcc_put_total":                   3, "etcd_mvcc_delete_total": 1,
		"etcd_mvcc_range_total": 1, "etcd_debugging_mvcc_keys_total": 2,
		"etcd_debugging_mvcc_current_revision":        5,
		"etcd_debugging_mvcc_total_put_size_in_bytes": 15,
		"etcd_debugging_lease_granted_total":          1, "etcd_debugging_lease_renewed_total": 1,
		"etcd_debugging_lease_revoked_total":                1,
		"etcd_debugging_server_lease_expired_total":         0,
		`etcd_debugging_lease_ttl_total_bucket{le="64"}`:    0,
		`etcd_debugging_lease_ttl_total_bucket{le="128"}`:   1,
		"etcd_mvcc_hash_rev_duration_seconds_count":         1,
		"etcd_disk_backend_snapshot_duration_seconds_count": 1, "etcd_debugging_auth_revision": 1,
		"etcd_debugging_mvcc_events_total": 1, "etcd_debugging_mvcc_slow_watcher_total": 0,
		"etcd_debugging_mvcc_watcher_total":     1,
		"etcd_server_read_indexes_failed_total": 0,
		"etcd_server_health_success":            1, "etcd_server_health_failures": 1,
		"etcd_server_quota_backend_bytes":                           space.DefaultQuotaBytes,
		`etcd_server_id{server_id="` + s.Local.ID().String() + `"}`: 1,
		`etcd_cluster_version{cluster_version="3.7"}`:               1,
	} {
		if got := value(t, text, series); got != want {
			t.Errorf("%s is %v, want %v", series, got, want)
		}
	}
	for _, series := range []string{
		"etcd_disk_wal_fsync_duration_seconds_count",
		"etcd_disk_backend_commit_duration_seconds_count",
		"etcd_server_proposals_committed_total", "etcd_server_proposals_applied_total",
		"etcd_mvcc_db_total_size_in_bytes",
	} {
		if value(t, text, series) < 4 {
			t.Errorf("%s is too small", series)
		}
	}
}

// slowKV is a stub KV service that rejects an empty key.
type slowKV struct{ pb.UnimplementedKVServer }

func (slowKV) Put(_ context.Context, req *pb.PutRequest) (*pb.PutResponse, error) {
	if len(req.Key) == 0 {
		return nil, status.Error(codes.InvalidArgument, "etcdserver: key is not provided")
	}
	return &pb.PutResponse{}, nil
}

func (slowKV) RangeStream(_ *pb.RangeRequest, s pb.KV_RangeStreamServer) error {
	return s.Send(&pb.RangeStreamResponse{})
}

func serveKV(t testing.TB, cfg grpcserver.Config) (*grpcserver.Server, pb.KVClient) {
	t.Helper()
	l := bufconn.Listen(1 << 16)
	g := grpcserver.NewServer(cfg)
	pb.RegisterKVServer(g, slowKV{})
	conn, err := grpc.NewClient("passthrough:///x",
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return l.DialContext(ctx)
		}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close(); g.Stop() })
	go func() { _ = g.Serve(l) }()
	return g, pb.NewKVClient(conn)
}

// counting returns a server configuration that reports to m.
func counting(m *Metrics) grpcserver.Config {
	return grpcserver.Config{
		Unary:  []grpc.UnaryServerInterceptor{m.Unary},
		Stream: []grpc.StreamServerInterceptor{m.Stream}, Count: m.Count,
	}
}

func TestRPCsAreCounted(t *testing.T) {
	m := New(Config{Extensive: true})
	m.Services(map[string]grpc.ServiceInfo{
		"etcdserverpb.KV": {
			Methods: []grpc.MethodInfo{{Name: "Put"}, {Name: "RangeStream", IsServerStream: true}},
		},
	})
	g, kv := serveKV(t, counting(m))
	ctx := metadata.AppendToOutgoingContext(t.Context(), "client-api-version", "3.7")
	for _, key := range []string{"a", "b", ""} {
		_, _ = kv.Put(ctx, &pb.PutRequest{Key: []byte(key), Value: []byte("secret")})
	}
	stream, err := kv.RangeStream(t.Context(), &pb.RangeRequest{Key: []byte("a")})
	if err != nil {
		t.Fatal(err)
	}
	for err == nil {
		_, err = stream.Recv()
	}
	if _, err := kv.Put(metadata.AppendToOutgoingContext(t.Context(), "client-api-version-bin",
		"x"), &pb.PutRequest{Key: []byte("c")}); err != nil {
		t.Fatal(err)
	}
	g.GracefulStop()
	text := scrape(m)
	put := `{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}`
	for series, want := range map[string]float64{
		"grpc_server_started_total" + put: 4, "grpc_server_msg_received_total" + put: 4,
		"grpc_server_msg_sent_total" + put: 3,
		`grpc_server_handled_total{grpc_code="OK",grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}`:                 3,
		`grpc_server_handled_total{grpc_code="InvalidArgument",grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}`:    1,
		`grpc_server_handled_total{grpc_code="OK",grpc_method="RangeStream",grpc_service="etcdserverpb.KV",grpc_type="server_stream"}`: 1,
		`grpc_server_msg_sent_total{grpc_method="RangeStream",grpc_service="etcdserverpb.KV",grpc_type="server_stream"}`:               1,
		`grpc_server_handling_seconds_count{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}`:                       4,
		`etcd_server_client_requests_total{client_api_version="3.7",type="unary"}`:                                                     3,
		`etcd_server_client_requests_total{client_api_version="unknown",type="unary"}`:                                                 1,
		`etcd_server_client_requests_total{client_api_version="unknown",type="stream"}`:                                                1,

		"etcd_network_client_grpc_received_bytes_total": 11 + 11 + 8 + 3 + 3,
	} {
		if got := value(t, text, series); got != want {
			t.Errorf("%s is %v, want %v", series, got, want)
		}
	}
}

// TestClientVersionsAreBounded sends more than maxClientVersions versions, and one that is not
// valid UTF-8.
func TestClientVersionsAreBounded(t *testing.T) {
	r := newRPCs()
	for i := range 3 * maxClientVersions {
		ctx := metadata.NewIncomingContext(t.Context(),
			metadata.Pairs("client-api-version", fmt.Sprint(i)))
		if err := r.client(ctx, &r.unaryClients); err != nil {
			t.Fatal(err)
		}
	}
	if n := len(r.unaryClients); n != maxClientVersions+1 {
		t.Errorf("%d version labels, want %d and \"other\"", n, maxClientVersions)
	}
	if got := r.unaryClients[otherVersion].Load(); got != 2*maxClientVersions {
		t.Errorf("%d others", got)
	}
	ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs("client-api-version", "\xff"))
	if err := r.client(ctx, &r.unaryClients); status.Code(err) != codes.InvalidArgument {
		t.Errorf("invalid UTF-8 version: %v", err)
	}
}

// BenchmarkInterceptor measures the interceptor's overhead per request.
func BenchmarkInterceptor(b *testing.B) {
	m := New(Config{})
	m.Services(map[string]grpc.ServiceInfo{
		"etcdserverpb.KV": {Methods: []grpc.MethodInfo{{Name: "Put"}}},
	})
	info := &grpc.UnaryServerInfo{FullMethod: "/etcdserverpb.KV/Put"}
	ctx := metadata.NewIncomingContext(b.Context(),
		metadata.Pairs("client-api-version", "3.7", "a", "b"))
	handle := func(context.Context, any) (any, error) { return nil, nil }
	b.ReportAllocs()
	for b.Loop() {
		_, _ = m.rpcs.unary(ctx, nil, info, handle)
	}
}

// BenchmarkPut compares requests with and without metrics.
func BenchmarkPut(b *testing.B) {
	m := New(Config{})
	m.Services(map[string]grpc.ServiceInfo{
		"etcdserverpb.KV": {Methods: []grpc.MethodInfo{{Name: "Put"}}},
	})
	for name, cfg := range map[string]grpcserver.Config{"counted": counting(m), "plain": {}} {
		b.Run(name, func(b *testing.B) {
			_, kv := serveKV(b, cfg)
			req := &pb.PutRequest{Key: []byte("a"), Value: make([]byte, 256)}
			for b.Loop() {
				if _, err := kv.Put(b.Context(), req); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// TestTwoServicesWatch registers etcd's Watch and the health service's Watch. A duplicate series
// would make the whole scrape fail.
func TestTwoServicesWatch(t *testing.T) {
	m := New(Config{})
	m.Services(map[string]grpc.ServiceInfo{
		"etcdserverpb.Watch": {
			Methods: []grpc.MethodInfo{{Name: "Watch", IsClientStream: true, IsServerStream: true}},
		},
		"grpc.health.v1.Health": {Methods: []grpc.MethodInfo{{
			Name: "Watch", IsServerStream: true,
		}}},
	})
	if got := value(t, scrape(m),
		`etcd_network_server_stream_failures_total{API="watch",Type="send"}`); got != 0 {
		t.Errorf("%v failures", got)
	}
}

// TestNameFilter checks that each metric can be requested alone, and that nothing else is returned.
func TestNameFilter(t *testing.T) {
	m := New(Config{Extensive: true})
	m.Services(map[string]grpc.ServiceInfo{
		"etcdserverpb.KV": {Methods: []grpc.MethodInfo{{Name: "Put"}, {Name: "Range"}}},
		"etcdserverpb.Watch": {
			Methods: []grpc.MethodInfo{{Name: "Watch", IsClientStream: true, IsServerStream: true}},
		},
	})
	openMember(t, m)
	families, err := m.gatherer(nameFilter{"etcd_server_is_leader": true}, false).Gather()
	if err != nil {
		t.Fatal(err)
	}
	expensive := regexp.MustCompile("^(go|process|os|grpc|kvorum|etcd_grpc_proxy)_")
	for _, f := range families {
		if expensive.MatchString(f.GetName()) {
			t.Errorf("%s was computed without being requested", f.GetName())
		}
	}
	lists := [][]string{{"etcd_server_is_leader", "grpc_server_started_total"}}
	for name := range kinds(scrape(m)) {
		lists = append(lists, []string{name})
	}
	for _, names := range lists {
		w := httptest.NewRecorder()
		m.Handler().ServeHTTP(w, httptest.NewRequest(http.MethodGet,
			"/metrics?"+url.Values{"name[]": names}.Encode(), nil))
		if got := slices.Sorted(maps.Keys(kinds(w.Body.String()))); !slices.Equal(got, names) {
			t.Errorf("requested %v, got %v", names, got)
		}
	}
}
