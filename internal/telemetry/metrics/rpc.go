package metrics

import (
	"context"
	"errors"
	"io"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

const (
	// handlingMetric is the latency of each method, with Config.Extensive.
	handlingMetric = "grpc_server_handling_seconds"
	// codeCount is the number of gRPC status codes.
	codeCount = int(codes.Unauthenticated) + 1
	// maxClientVersions limits the cardinality of the version label, which clients control. Further
	// versions are counted as "other".
	maxClientVersions = 64
	// otherVersion labels clients beyond maxClientVersions, and unknownVersion those that send no
	// version.
	otherVersion, unknownVersion = "other", "unknown"
)

// rpcs holds the metrics of incoming gRPC calls.
type rpcs struct {
	// methods is keyed by full method name. It is read-only once serving has started.
	methods                     map[string]*method
	sentBytes, receivedBytes    atomic.Uint64
	mu                          sync.RWMutex // guards unaryClients and streamClients
	unaryClients, streamClients map[string]*atomic.Uint64
}

// method holds the metrics of one RPC method.
type method struct {
	kind, service, name     string
	started, received, sent atomic.Uint64
	handled                 [codeCount]atomic.Uint64
	seconds                 prometheus.Histogram // nil unless Config.Extensive is set
	// request is the type label of etcd's request duration metric, or "" if the method has none.
	// succeeded and failed hold sampled durations; see weightOf.
	request           string
	succeeded, failed *histogram
	sends             *watchSends // nil except for Watch
	// sendFailures and receiveFailures are exported only for bidirectional streams.
	sendFailures, receiveFailures atomic.Uint64
}

func newRPCs() *rpcs {
	return &rpcs{
		methods: make(map[string]*method), unaryClients: make(map[string]*atomic.Uint64),
		streamClients: make(map[string]*atomic.Uint64),
	}
}

// Services registers the RPC methods, by service name. It must be called before serving starts.
func (m *Metrics) Services(services map[string]grpc.ServiceInfo) {
	for service, info := range services {
		for _, i := range info.Methods {
			x := &method{kind: kindOf(i), service: service, name: i.Name}
			if m.cfg.Extensive {
				x.seconds = prometheus.NewHistogram(prometheus.HistogramOpts{
					Name: handlingMetric, Help: "Latency of RPCs.",
					Buckets: prometheus.DefBuckets,
					ConstLabels: prometheus.Labels{
						"grpc_type": x.kind, "grpc_service": service, "grpc_method": i.Name,
					},
				})
				m.handling.MustRegister(x.seconds)
			}
			if x.request = requestOf(service, i.Name); x.request != "" {
				x.succeeded, x.failed = seconds(), seconds()
			}
			if x.kind == bidiKind && i.Name == "Watch" {
				x.sends = newWatchSends()
			}
			m.rpcs.methods["/"+service+"/"+i.Name] = x
		}
	}
}

// requestOf returns the type label of etcd's request duration metric, which covers ranges and
// requests that go through the Raft log.
func requestOf(service, method string) string {
	switch {
	case service == "etcdserverpb.KV" && method == "Compact":
		return "Compaction"
	case service == "etcdserverpb.KV" && method != "RangeStream",
		service == "etcdserverpb.Lease" && (method == "LeaseGrant" || method == "LeaseRevoke"):
		return method
	case service == "etcdserverpb.Auth" && method != "AuthStatus":
		return "Auth" + strings.TrimPrefix(method, "Auth")
	}
	return ""
}

func kindOf(i grpc.MethodInfo) string {
	switch {
	case i.IsClientStream && i.IsServerStream:
		return bidiKind
	case i.IsClientStream:
		return "client_stream"
	case i.IsServerStream:
		return "server_stream"
	}
	return unaryKind
}

const (
	unaryKind = "unary"
	bidiKind  = "bidi_stream"
)

// Unary is a unary interceptor that counts RPCs. It must be the outermost one.
func (m *Metrics) Unary(
	ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
) (any, error) {
	return m.rpcs.unary(ctx, req, info, handle)
}

// Stream is a stream interceptor that counts RPCs. It must be the outermost one.
func (m *Metrics) Stream(
	srv any, s grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler,
) error {
	return m.rpcs.stream(srv, s, info, handle)
}

// CallBegun counts the start of a single-request RPC that bypasses the interceptors. For an unknown
// method it counts nothing and returns false.
func (m *Metrics) CallBegun(name string, md metadata.MD) bool {
	x := m.rpcs.methods[name]
	if x == nil {
		return false
	}
	x.started.Add(1)
	x.received.Add(1)
	clients := &m.rpcs.unaryClients
	if x.kind != unaryKind {
		clients = &m.rpcs.streamClients
	}
	_ = m.rpcs.clientOf(md[rpctypes.MetadataClientAPIVersionKey], clients)
	return true
}

// CallEnded counts the end of an RPC for which CallBegun returned true.
func (m *Metrics) CallEnded(name string, began time.Time, err error) {
	x := m.rpcs.methods[name]
	if err == nil {
		x.sent.Add(1)
	}
	x.done(err, timing{began, weightAtEnd})
}

// Count counts the bytes of messages.
func (m *Metrics) Count(received, sent int) {
	if received > 0 {
		m.rpcs.receivedBytes.Add(uint64(received))
	}
	if sent > 0 {
		m.rpcs.sentBytes.Add(uint64(sent))
	}
}

func (r *rpcs) unary(
	ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
) (any, error) {
	x := r.methods[info.FullMethod]
	if x == nil {
		return handle(ctx, req)
	}
	began := x.begin()
	x.received.Add(1)
	if err := r.client(ctx, &r.unaryClients); err != nil {
		x.done(err, began)
		return nil, err
	}
	resp, err := handle(ctx, req)
	if err == nil {
		x.sent.Add(1)
	}
	x.done(err, began)
	return resp, err
}

// timing holds the start time and sampling weight of an RPC. began is set only if the RPC is
// measured.
type timing struct {
	began  time.Time
	weight uint64
}

// weightAtEnd defers the sampling decision to the end of an RPC whose start time is known anyway.
const weightAtEnd = math.MaxUint64

// begin counts the start of an RPC. It reads the clock only if the RPC is measured.
func (x *method) begin() (t timing) {
	n := x.started.Add(1)
	if x.succeeded != nil {
		t.weight = weightOf(n)
	}
	if x.seconds != nil || t.weight > 0 {
		t.began = time.Now()
	}
	return t
}

// codeOf returns the code that the transport sends for a handler's error. A stream that its client
// has canceled returns the error of its context, which must not count as a failure.
func codeOf(err error) codes.Code {
	if err == nil {
		return codes.OK
	}
	if s, ok := status.FromError(err); ok {
		return s.Code()
	}
	return status.FromContextError(err).Code()
}

// done counts the end of an RPC.
func (x *method) done(err error, t timing) {
	code := codeOf(err)
	n := uint64(0)
	if int(code) < codeCount {
		n = x.handled[code].Add(1)
	}
	if t.weight == weightAtEnd {
		t.weight = weightOf(n)
		if x.succeeded == nil {
			t.weight = 0
		}
	}
	if x.seconds == nil && t.weight == 0 {
		return
	}
	took := time.Since(t.began)
	if x.seconds != nil {
		x.seconds.Observe(took.Seconds())
	}
	switch {
	case t.weight == 0 || x.succeeded == nil:
	case err == nil:
		x.succeeded.observe(took, t.weight)
	default:
		x.failed.observe(took, t.weight)
	}
}

func (r *rpcs) stream(
	srv any, s grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler,
) error {
	x := r.methods[info.FullMethod]
	if x == nil {
		return handle(srv, s)
	}
	began := x.begin()
	err := r.client(s.Context(), &r.streamClients)
	if err == nil {
		err = handle(srv, &countedStream{ServerStream: s, method: x})
	}
	x.done(err, began)
	return err
}

// countedStream counts messages.
type countedStream struct {
	grpc.ServerStream
	method *method
	n      uint64 // messages sent
}

// SendMsg implements grpc.ServerStream.
func (s *countedStream) SendMsg(m any) error {
	var err error
	s.n++
	if weight := weightOf(s.n); s.method.sends != nil && weight > 0 {
		began := time.Now()
		err = s.ServerStream.SendMsg(m)
		s.method.sends.sent(m, time.Since(began), weight)
	} else {
		err = s.ServerStream.SendMsg(m)
	}
	if err == nil {
		s.method.sent.Add(1)
	} else if failed(err) {
		s.method.sendFailures.Add(1)
	}
	return err
}

// failed reports whether err is a stream failure, as opposed to the client closing the stream.
func failed(err error) bool {
	return !errors.Is(err, io.EOF) && !errors.Is(err, context.Canceled) &&
		status.Code(err) != codes.Canceled
}

// RecvMsg implements grpc.ServerStream.
func (s *countedStream) RecvMsg(m any) error {
	err := s.ServerStream.RecvMsg(m)
	if err == nil {
		s.method.received.Add(1)
	} else if failed(err) {
		s.method.receiveFailures.Add(1)
	}
	return err
}

// client counts a request by the client's API version. Like etcd, it rejects a version that is not
// valid UTF-8.
func (r *rpcs) client(ctx context.Context, counts *map[string]*atomic.Uint64) error {
	return r.clientOf(metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataClientAPIVersionKey),
		counts)
}

func (r *rpcs) clientOf(v []string, counts *map[string]*atomic.Uint64) error {
	version := unknownVersion
	if len(v) > 0 {
		version = v[0]
	}
	r.mu.RLock()
	n := (*counts)[version]
	r.mu.RUnlock()
	if n == nil {
		if !utf8.ValidString(version) {
			return rpctypes.ErrGRPCInvalidClientAPIVersion
		}
		n = r.addClient(version, counts)
	}
	n.Add(1)
	return nil
}

func (r *rpcs) addClient(version string, counts *map[string]*atomic.Uint64) *atomic.Uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(*counts) >= maxClientVersions {
		version = otherVersion
	}
	n := (*counts)[version]
	if n == nil {
		n = new(atomic.Uint64)
		(*counts)[strings.Clone(version)] = n
	}
	return n
}

func (r *rpcs) collect(s sender) {
	s.counter("etcd_network_client_grpc_sent_bytes_total",
		"Number of gRPC message bytes sent to clients.",
		r.sentBytes.Load())
	s.counter("etcd_network_client_grpc_received_bytes_total",
		"Number of gRPC message bytes received from clients.",
		r.receivedBytes.Load())
	r.mu.RLock()
	defer r.mu.RUnlock()
	for kind, counts := range map[string]map[string]*atomic.Uint64{
		"unary": r.unaryClients, "stream": r.streamClients,
	} {
		for version, n := range counts {
			s.counter("etcd_server_client_requests_total",
				"Number of client requests, by client API version.", n.Load(), "type", kind,
				"client_api_version", version)
		}
	}
}

// collectMethods emits the per-method metrics, which are most of a member's series.
func (r *rpcs) collectMethods(s sender) {
	for _, name := range slices.Sorted(maps.Keys(r.methods)) {
		x := r.methods[name]
		if x.started.Load() > 0 || x.isOfEtcd() {
			x.collect(s)
		}
	}
}

// isOfEtcd reports whether etcd has the method, and exports its counters before the first call.
func (x *method) isOfEtcd() bool {
	protoPackage, _, _ := strings.Cut(x.service, ".")
	return x.service == "grpc.health.v1.Health" ||
		slices.Contains([]string{"etcdserverpb", "v3electionpb", "v3lockpb"}, protoPackage)
}

func (x *method) collect(s sender) {
	labels := []string{"grpc_type", x.kind, "grpc_service", x.service, "grpc_method", x.name}
	s.counter("grpc_server_started_total", "Number of RPCs started.", x.started.Load(), labels...)
	s.counter("grpc_server_msg_received_total", "Number of RPC messages received from clients.",
		x.received.Load(),
		labels...)
	s.counter("grpc_server_msg_sent_total", "Number of RPC messages sent to clients.",
		x.sent.Load(),
		labels...)
	for code := range x.handled {
		s.counter("grpc_server_handled_total", "Number of RPCs completed, by status code.",
			x.handled[code].Load(), append(labels, "grpc_code", codes.Code(code).String())...)
	}
	if x.sends != nil {
		x.sends.collect(s)
	}
	if api := map[string]string{
		"Watch": "watch", "LeaseKeepAlive": "lease-keepalive",
	}[x.name]; api != "" && x.kind == bidiKind {
		const name, help = "etcd_network_server_stream_failures_total",
			"Number of streams that failed while sending or receiving a message."
		s.counter(name, help, x.sendFailures.Load(), "Type", "send", "API", api)
		s.counter(name, help, x.receiveFailures.Load(), "Type", "receive", "API", api)
	}
	if x.request == "" {
		return
	}
	for success, took := range map[string]*histogram{"true": x.succeeded, "false": x.failed} {
		// As in etcd, empty series are omitted. Those of Range keep the metric from being absent.
		if !took.isEmpty() || x.request == "Range" {
			s.histogram("etcd_server_request_duration_seconds", "Latency of requests, by type.",
				took, "type", x.request, "success", success)
		}
		if x.request == "Range" {
			s.histogram("etcd_server_range_duration_seconds", "Latency of range requests.", took,
				"success", success)
		}
	}
}
