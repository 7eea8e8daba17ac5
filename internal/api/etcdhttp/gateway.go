package etcdhttp

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"math"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	gw "go.etcd.io/etcd/api/v3/etcdserverpb/gw"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/kvorum/kvorum/internal/api/etcd"
	"github.com/kvorum/kvorum/internal/api/etcd/v3electionpb"
	"github.com/kvorum/kvorum/internal/api/etcd/v3lockpb"
	"github.com/kvorum/kvorum/internal/util/budget"
)

const (
	// jsonOverheadBytes is added to twice the maximum request size to limit a JSON message, which
	// is larger because of base64 and field names.
	jsonOverheadBytes = 1 << 20
	// maxJSONDepth limits the nesting depth of a message.
	maxJSONDepth = 200
	// bodyTimeout limits the time to receive the body of a single-message request.
	bodyTimeout = 30 * time.Second
	// gatewayWindowBytes is how much the gateway buffers for a stream whose client does not read.
	// The default window would grow to 16 MiB.
	gatewayWindowBytes = 64 << 10
	// gatewayConnWindowBytes is the flow-control window that all streams share.
	gatewayConnWindowBytes = 16 << 20
)

// streamingPaths lists the paths whose request body is an unbounded stream of messages.
var streamingPaths = []string{"/v3/watch", "/v3/lease/keepalive"}

// withBodyDeadline sets a deadline for reading the body of a single-message request.
func withBodyDeadline(gateway http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength != 0 && !slices.Contains(streamingPaths, r.URL.Path) {
			// net/http clears the deadline once the body has been read. The call fails harmlessly
			// for a request without its own connection, such as one over a WebSocket.
			_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(bodyTimeout))
		}
		gateway.ServeHTTP(w, r)
	})
}

// newGateway returns a handler that serves the gRPC services behind cfg.Gateway as JSON. It uses
// etcd's generated gateway code and etcd's JSON options.
func newGateway(cfg Config) (http.Handler, error) {
	mux := runtime.NewServeMux(runtime.WithMarshalerOption(runtime.MIMEWildcard, &boundedMarshaler{
		Marshaler: jsonMarshaler(), maxBytes: maxJSONBytes(cfg.MaxRequestBytes),
		clusterVersion: cfg.Member.ClusterVersion,
	}), runtime.WithErrorHandler(writeError), runtime.WithMetadata(etcd.GatewayMetadata),
		runtime.WithForwardResponseRewriter(omitWrittenParts))
	ctx := context.Background() // the caller owns the connection
	conn := cfg.Gateway
	return withRangeWriter(mux), errors.Join(
		gw.RegisterKVHandlerClient(ctx, mux, pb.NewKVClient(conn)),
		gw.RegisterWatchHandlerClient(ctx, mux, pb.NewWatchClient(conn)),
		gw.RegisterLeaseHandlerClient(ctx, mux, pb.NewLeaseClient(conn)),
		gw.RegisterClusterHandlerClient(ctx, mux, pb.NewClusterClient(conn)),
		gw.RegisterMaintenanceHandlerClient(ctx, mux, pb.NewMaintenanceClient(conn)),
		gw.RegisterAuthHandlerClient(ctx, mux, pb.NewAuthClient(conn)),
		v3lockpb.RegisterLockHandlerClient(ctx, mux, v3lockpb.NewLockClient(conn)),
		v3electionpb.RegisterElectionHandlerClient(ctx, mux, v3electionpb.NewElectionClient(conn)),
	)
}

// maxJSONBytes returns the size limit of a JSON message.
func maxJSONBytes(maxRequestBytes int) int { return 2*maxRequestBytes + jsonOverheadBytes }

// writeError reports an exhausted memory budget as 429. It matches the message because the
// generated handlers turn every decoder error into InvalidArgument and keep only its text.
func writeError(
	ctx context.Context, mux *runtime.ServeMux, m runtime.Marshaler, w http.ResponseWriter,
	r *http.Request, err error,
) {
	if status.Convert(err).Message() == budget.ErrExhausted.Error() {
		err = rpctypes.ErrGRPCRequestTooManyRequests
	}
	// Perl's Net::Etcd accepts trailers, but fails on one. They would only repeat the content type.
	r.Header.Del("TE")
	runtime.DefaultHTTPErrorHandler(ctx, mux, m, w, r, err)
}

// unmarshalOptions ignore unknown fields, as etcd does.
var unmarshalOptions = protojson.UnmarshalOptions{
	DiscardUnknown: true, RecursionLimit: maxJSONDepth,
}

// marshalOptions use the field names of the .proto files and omit zero values, as etcd does.
var marshalOptions = protojson.MarshalOptions{UseProtoNames: true}

// jsonMarshaler encodes and decodes JSON as etcd does.
func jsonMarshaler() runtime.Marshaler {
	return &runtime.HTTPBodyMarshaler{Marshaler: &runtime.JSONPb{
		MarshalOptions:   marshalOptions,
		UnmarshalOptions: unmarshalOptions,
	}}
}

// boundedMarshaler limits the size of each decoded message, so that neither a request body nor one
// message of a stream can exhaust memory.
type boundedMarshaler struct {
	runtime.Marshaler
	maxBytes int
	// clusterVersion selects the format of errors; see marshalAny.
	clusterVersion func() string
}

// Marshal implements runtime.Marshaler.
func (m *boundedMarshaler) Marshal(v any) ([]byte, error) {
	if resp, ok := v.(*pb.RangeResponse); ok && resp.Header != nil && len(resp.Kvs) > 0 {
		return marshalRange(resp)
	}
	if end, ok := v.(rangeEnd); ok {
		return appendRangeEnd(nil, end.totals), nil
	}
	return m.marshalAny(v)
}

// NewDecoder returns a decoder that rejects messages larger than maxBytes.
func (m *boundedMarshaler) NewDecoder(r io.Reader) runtime.Decoder {
	metered, _ := r.(*meteredBody)
	return &messageDecoder{body: r, metered: metered, maxBytes: m.maxBytes}
}

// StreamContentType implements runtime.StreamContentType.
func (m *boundedMarshaler) StreamContentType(v any) string {
	if s, ok := m.Marshaler.(runtime.StreamContentType); ok {
		return s.StreamContentType(v)
	}
	return m.ContentType(v)
}

// Delimiter returns the separator between the messages of a stream.
func (m *boundedMarshaler) Delimiter() []byte {
	if d, ok := m.Marshaler.(runtime.Delimited); ok {
		return d.Delimiter()
	}
	return []byte("\n")
}

// Dial returns a connection to the in-process gRPC server that serves l.
func Dial(l *bufconn.Listener) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///in-process",
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return l.DialContext(ctx)
		}),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithStaticStreamWindowSize(gatewayWindowBytes),
		grpc.WithStaticConnWindowSize(gatewayConnWindowBytes),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32),
			grpc.MaxCallSendMsgSize(math.MaxInt32)))
}

// jsonString returns text as a JSON string literal.
func jsonString(text string) string {
	b, _ := json.Marshal(text) // marshaling a string cannot fail
	return string(b)
}
