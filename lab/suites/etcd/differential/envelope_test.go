package differential

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/lab/harness"
)

// TestEnvelope compares what surrounds a response with each release of etcd: headers, trailers, the
// format of errors, the status codes in metrics, and the log messages of a start.
func TestEnvelope(t *testing.T) {
	if *subjectFlag != "kvorum" {
		t.Skip("only a root cluster of Kvorum imitates an older etcd")
	}
	for _, minor := range []string{"3.5", "3.6", "3.7"} {
		for name, security := range map[string]harness.Security{
			"plaintext": harness.Plaintext, "TLS": harness.ServerTLS,
		} {
			t.Run(minor+"/"+name, func(t *testing.T) {
				t.Parallel()
				compareWithRelease(t, minor, security, func(s *script) {
					s.startupMessages()
					s.hangUps(minor)
					s.grpcEnvelopes()
					s.gatewayEnvelopes(minor)
					s.anonymousRequests()
				})
			})
		}
	}
}

// compareWithRelease runs steps against one member of etcd, and one of Kvorum that imitates it.
func compareWithRelease(
	t *testing.T, minor string, security harness.Security, steps func(*script),
) {
	t.Helper()
	run := func(program []string, flags ...string) (*script, string) {
		c := harness.StartCluster(t, harness.Config{
			Size: 1, Program: program, Security: security,
			Flags: append(flags, "--heartbeat-interval=20", "--election-timeout=200",
				"--bcrypt-cost=4"),
		})
		var version struct{ Etcdserver, Etcdcluster string }
		c.Until("the cluster version is decided", func(ctx context.Context) error {
			err := c.Members[0].GetJSON(ctx, "/version", &version)
			if err == nil && version.Etcdcluster != minor+".0" {
				err = fmt.Errorf("it is %s", version.Etcdcluster)
			}
			return err
		})
		s := &script{ctx: t.Context(), side: &side{cluster: c}}
		steps(s)
		return s, version.Etcdserver
	}
	etcd, release := run([]string{harness.Program(t, minor)})
	subject, _ := run([]string{harness.Program(t, "kvorum"), "etcd"}, "--etcd-version="+release)
	compareSteps(t, etcd.steps, subject.steps)
}

// startupMessages waits for the messages that test harnesses wait for.
func (s *script) startupMessages() {
	m := s.side.cluster.Members[0]
	serving := "serving client traffic insecurely; this is strongly discouraged!"
	if m.Cluster.TLS != nil {
		serving = "serving client traffic securely"
	}
	for _, text := range []string{"ready to serve client requests", `"status":"SERVING"`, serving} {
		m.AwaitLog(text)
	}
	s.record("warns of plaintext", fmt.Sprint(strings.Contains(m.Logged(), "insecurely")))
}

// failureSeries matches the calls that etcd's alert etcdHighNumberOfFailedGRPCRequests counts.
var failureSeries = regexp.MustCompile(`(?m)^grpc_server_handled_total\{.*"(Unknown|` +
	`FailedPrecondition|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded)` +
	`".* [1-9].*`)

// hangUps cancels each kind of long-lived call, and records the failures that the member counts.
func (s *script) hangUps(minor string) {
	m := s.side.cluster.Members[0]
	t, client := m.Cluster.T, m.Cluster.Connect(m.Endpoint())
	session, err := concurrency.NewSession(client)
	harness.Must(t, err)
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	_, err = client.KeepAliveOnce(ctx, session.Lease())
	harness.Must(t, err)
	<-client.Watch(ctx, "k", clientv3.WithCreatedNotify())
	for _, call := range [][2]string{
		{"/v3/lease/keepalive", fmt.Sprintf(`{"ID":"%d"}`, session.Lease())},
		{"/v3/watch", `{"create_request":{"key":"aw=="}}`},
		{"/v3/election/campaign", fmt.Sprintf(`{"name":"ZQ==","lease":"%d"}`, session.Lease())},
		{"/v3/election/observe", `{"name":"ZQ=="}`},
	} {
		resp := s.send(ctx, false, http.MethodPost, call[0], []byte(call[1]))
		harness.Must(t, json.NewDecoder(resp.Body).Decode(new(json.RawMessage)))
		harness.Must(t, resp.Body.Close())
	}
	cancel()
	harness.Must(t, session.Close())
	harness.Must(t, client.Close())
	var metrics string
	m.Cluster.Until("all calls have ended", func(ctx context.Context) (err error) {
		if metrics, err = m.Get(ctx, "/metrics"); err != nil {
			return err
		}
		started := sumOf(metrics, "grpc_server_started_total")
		if handled := sumOf(metrics, "grpc_server_handled_total"); handled != started {
			return fmt.Errorf("%d of %d", handled, started)
		}
		return nil
	})
	failures := failureSeries.FindAllString(metrics, -1)
	if isKvorum(m) && len(failures) > 0 {
		t.Error("calls that the client ended count as failures:", failures)
	}
	if minor != "3.7" {
		s.expectDifference("canceled-stream-metric")
	}
	s.record("failed calls", strings.Join(failures, "\n"))
}

func isKvorum(m *harness.Member) bool { return len(m.Program) > 1 }

// sumOf adds up the series of a counter.
func sumOf(metrics, name string) (sum int) {
	for line := range strings.Lines(metrics) {
		if strings.HasPrefix(line, name+"{") {
			var n int
			_, _ = fmt.Sscan(line[strings.LastIndex(line, " "):], &n) // small counts are integers
			sum += n
		}
	}
	return sum
}

// send sends a request on a new connection, as gRPC over HTTP/2 or else over HTTP/1.1.
func (s *script) send(
	ctx context.Context, isGRPC bool, method, path string, body []byte,
) *http.Response {
	m := s.side.cluster.Members[0]
	req, err := http.NewRequestWithContext(ctx, method, m.Endpoint()+path, bytes.NewReader(body))
	harness.Must(m.Cluster.T, err)
	protocols := new(http.Protocols)
	protocols.SetHTTP1(!isGRPC)
	if isGRPC {
		protocols.SetHTTP2(true)
		protocols.SetUnencryptedHTTP2(true)
		req.Header = http.Header{"Content-Type": {"application/grpc"}, "Te": {"trailers"}}
	}
	transport := &http.Transport{Protocols: protocols, TLSClientConfig: m.Cluster.TLS.Clone()}
	m.Cluster.T.Cleanup(transport.CloseIdleConnections)
	resp, err := transport.RoundTrip(req)
	harness.Must(m.Cluster.T, err)
	return resp
}

// exchange is like send, and reads the whole response.
func (s *script) exchange(isGRPC bool, method, path string, body []byte) (*http.Response, string) {
	ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
	defer cancel()
	resp := s.send(ctx, isGRPC, method, path, body)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	harness.Must(s.side.cluster.T, err)
	return resp, string(text)
}

// volatileField matches the fields that differ between any two responses. corsField matches those
// for browsers, which etcd's TLS port also adds to gRPC responses and so to the gateway's metadata.
var (
	volatileField = regexp.MustCompile(`^(Grpc-Metadata-)?(Date|Content-Length)$`)
	corsField     = regexp.MustCompile(`Access-Control-|^Vary$|^X-Kvorum-Cluster$`)
)

// fields renders the headers or trailers that are neither volatile nor for browsers.
func fields(h http.Header) string {
	var lines []string
	for _, name := range slices.Sorted(maps.Keys(h)) {
		if !volatileField.MatchString(name) && !corsField.MatchString(name) && len(h[name]) > 0 {
			lines = append(lines, fmt.Sprintf("%s=%q", name, h[name]))
		}
	}
	return strings.Join(lines, " ")
}

func (s *script) grpcEnvelopes() {
	for _, call := range []struct {
		name, path string
		req        proto.Message
	}{
		{"read", pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: []byte("k")}},
		{"write", pb.KV_Put_FullMethodName, &pb.PutRequest{Key: []byte("k")}},
		{"other call", pb.Cluster_MemberList_FullMethodName, &pb.MemberListRequest{}},
		{"stream", pb.Lease_LeaseKeepAlive_FullMethodName, &pb.LeaseKeepAliveRequest{ID: 1}},
		{"error", pb.KV_Put_FullMethodName, &pb.PutRequest{}},
	} {
		message, err := proto.Marshal(call.req)
		harness.Must(s.side.cluster.T, err)
		body := append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message))), message...)
		resp, _ := s.exchange(true, http.MethodPost, call.path, body)
		last := func(name string) string {
			return cmp.Or(resp.Trailer.Get(name), resp.Header.Get(name))
		}
		s.record("gRPC "+call.name+" status", fmt.Sprintln(resp.StatusCode,
			last("Content-Type"), last("Grpc-Status"), last("Grpc-Message")))
		if s.side.cluster.TLS != nil {
			s.expectDifference("tls-grpc-trailers")
		}
		s.record("gRPC "+call.name+" fields",
			fmt.Sprintf("headers %s, trailers %s", fields(resp.Header), fields(resp.Trailer)))
	}
}

func (s *script) gatewayEnvelopes(minor string) {
	for _, call := range [][3]string{
		{"GET", "/health", ""},
		{"GET", "/version", ""},
		{"POST", "/v3/kv/range", `{"key":"aw=="}`},
		{"POST", "/v3/lease/keepalive", `{"ID":"1"}`},
		{"POST", "/v3/kv/put", `{}`},
		{"POST", "/v3/lease/revoke", `{"ID":"1"}`},
		{"POST", "/v3/auth/authenticate", `{"name":"app","password":"p"}`},
	} {
		resp, text := s.exchange(false, call[0], call[1], []byte(call[2]))
		if resp.StatusCode != http.StatusOK {
			s.record(call[1]+" error", compactJSON(text))
		}
		if s.side.cluster.TLS != nil {
			// etcd's gateway copies the gRPC headers of the difference tls-grpc-trailers.
			resp.Header.Del("Grpc-Metadata-Trailer")
			resp.Header.Del("Grpc-Metadata-Content-Type")
		}
		s.record(call[1]+" headers", fmt.Sprintf("%d %v %s, trailers %s", resp.StatusCode,
			resp.TransferEncoding, fields(resp.Header), fields(resp.Trailer)))
	}
	for _, call := range [][2]string{{"POST", "/v3/kv/nothing"}, {"GET", "/v3/kv/range"}} {
		resp, text := s.exchange(false, call[0], call[1], nil)
		if minor == "3.5" {
			s.expectDifference("gateway-routing-error")
		}
		s.record(call[0]+" "+call[1], fmt.Sprintln(resp.StatusCode, compactJSON(text)))
	}
	resp, _ := s.exchange(false, "GET", "/health", nil)
	s.expectDifference("cors-headers")
	s.record("allowed headers", resp.Header.Get("Access-Control-Allow-Headers"))
}

// anonymousRequests enables authentication, and sends the requests without credentials that a
// cluster with an imitated release serves or rejects as that release does.
func (s *script) anonymousRequests() {
	s.side.cluster.EnableAuth("secret")
	for _, call := range [][2]string{
		{"/v3/cluster/member/list", `{}`},
		{"/v3/maintenance/status", `{}`},
		{"/v3/maintenance/alarm", `{}`},
		{"/v3/lease/timetolive", `{"ID":"1"}`},
		{"/v3/lease/keepalive", `{"ID":"1"}`},
		{"/v3/kv/range", `{"key":"aw=="}`},
		{"/v3/kv/put", `{"key":"aw=="}`},
	} {
		resp, _ := s.exchange(false, "POST", call[0], []byte(call[1]))
		s.record("anonymous "+call[0], fmt.Sprint("served: ", resp.StatusCode == http.StatusOK))
	}
	// The codes of this error differ between etcd's releases, so compare only its fields. Kvorum
	// always has "code".
	_, text := s.exchange(false, "POST", "/v3/maintenance/snapshot", nil)
	var last struct{ Error map[string]any }
	harness.Must(s.side.cluster.T, json.Unmarshal([]byte(text), &last))
	last.Error["code"] = nil
	s.record("fields of a stream's error", fmt.Sprint(slices.Sorted(maps.Keys(last.Error))))
}

// TestCertificateWithoutUser compares the requests of a probe whose certificate names no user.
func TestCertificateWithoutUser(t *testing.T) {
	if *subjectFlag != "kvorum" {
		t.Skip("the test starts its own root cluster of Kvorum")
	}
	compareWithRelease(t, "3.7", harness.MutualTLS, func(s *script) {
		m := s.side.cluster.Members[0]
		probe := m.Etcd() // the common name of its certificate is "member"
		m.Cluster.EnableAuth("secret")
		_, err := probe.AlarmList(s.ctx)
		s.record("list alarms", fmt.Sprint(err))
		_, err = probe.Status(s.ctx, m.Endpoint())
		s.record("status", fmt.Sprint(err))
		_, err = probe.MemberList(s.ctx)
		s.record("list members", fmt.Sprint(err))
		_, err = probe.Put(s.ctx, "k", "v")
		s.record("write", fmt.Sprint(err))
		m.AwaitLog(`"msg":"cannot find a user for permission check","user-name":"member"`)
		_, err = probe.Get(s.ctx, "k")
		s.record("read", fmt.Sprint(err))
	})
}
