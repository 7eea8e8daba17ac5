package grpcserver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/kvorum/kvorum/internal/raft/sizing"
	"github.com/kvorum/kvorum/internal/util/budget"
)

// Config configures a Server. Zero fields use the defaults.
type Config struct {
	// MaxRequestBytes limits one request message. A larger one fails with ResourceExhausted.
	MaxRequestBytes int
	// MaxHeaderBytes limits the size of a request's header list, as HTTP/2 defines it. A larger
	// one fails the call. At headerSlack times the limit, it closes the connection.
	MaxHeaderBytes uint32
	// MaxStreams limits the in-flight calls on one connection, including canceled calls whose
	// handler has not returned.
	MaxStreams uint32
	// StreamWindowBytes is how much a client may send ahead of what a handler has read.
	// ConnWindowBytes is how much may be in transit. The connection's window is returned
	// on receipt, so that unread streams do not block other calls.
	StreamWindowBytes int32
	ConnWindowBytes   int32
	// MaxQueuedBytes limits the unread unary responses on one connection. Above it, new calls are
	// rejected if the client has read almost nothing for StallTimeout. At a multiple of it, such a
	// connection is closed.
	MaxQueuedBytes int
	// MaxUnreadBytes limits, per connection, the messages that are incomplete or waiting for their
	// handler, plus the headers of all calls. Above it, a call fails with ResourceExhausted.
	MaxUnreadBytes int

	// Requests is charged for the requests of all connections, including their decompressed and
	// decoded forms. When it is nearly full, busy connections are not read, and when it is
	// exhausted, calls fail with ErrBusy.
	Requests *budget.Budget
	// Responses is charged for unsent responses. The context of a gRPC handler carries a
	// budget.Reservation, which is released when the handler's response is queued.
	Responses *budget.Budget
	// ChargeOf returns the host to which a call's Responses are charged, and the factor by which
	// they are multiplied. ctx has the call's metadata and peer. The default is the host of the
	// connection, and 1.
	ChargeOf func(ctx context.Context, connHost string) (host string, factor int64)
	// Backlog counts only the unsent responses in Responses. Memory for the response to a write
	// cannot be reserved in advance, so responses are dropped when the unsent ones alone fill that
	// budget.
	Backlog *budget.Budget
	// Handlers, if not nil, returns the slots of a new connection. Each running handler of a stream
	// or an HTTP request takes one, as does a call after Park.
	Handlers func(remote net.Addr) budget.Slots
	// ErrBusy is the status returned when a memory budget is exhausted, and ErrTooComplex the
	// status for a request with more than MaxElements.
	ErrBusy, ErrTooComplex error
	// Gate, if not nil, applies to connections that are not Shared.
	Gate *Gate

	// HandshakeTimeout limits the time to receive a connection's preface and initial settings.
	HandshakeTimeout time.Duration
	// WriteTimeout is how long a client may take to read each maxWriteBytes of output, if others
	// need the resources that it holds, or if the output is an HTTP response.
	WriteTimeout time.Duration
	// StallTimeout is how long a client may leave queued responses unread before it counts as
	// stalled.
	StallTimeout time.Duration
	// PingMin is the minimum interval between client pings, as in gRPC's keepalive enforcement
	// policy.
	PingMin time.Duration
	// PingIdle and PingTimeout detect dead clients. A connection that is silent for PingIdle is
	// pinged, and closed if there is no response within PingTimeout.
	PingIdle    time.Duration
	PingTimeout time.Duration
	// HTTPIdle is the idle timeout of a connection that has carried only non-gRPC requests.
	HTTPIdle time.Duration
	// HTTPDrain is how long GracefulStop lets HTTP handlers run before it cancels their contexts.
	// Some, such as watches, would otherwise never return.
	HTTPDrain time.Duration

	// Unary and Stream are the interceptors, outermost first.
	Unary  []grpc.UnaryServerInterceptor
	Stream []grpc.StreamServerInterceptor
	// Inline maps full method names to functions that start a call without a goroutine, bypassing
	// Unary and Stream. It must not be combined with Stats.
	Inline map[string]Inline
	// Stats, if not nil, is notified when a call begins and ends.
	Stats stats.Handler
	// Count, if not nil, receives the sizes of received and sent messages, in bytes.
	Count func(received, sent int)
	// AuthInfo, if not nil, returns the authentication info of a connection's peer.
	AuthInfo func(net.Conn) credentials.AuthInfo
	// Shared, if not nil, reports whether a connection carries the calls of many clients, as a
	// gateway's does. Per-client limits do not apply to such a connection, so that one client
	// cannot cause the others to be rejected.
	Shared func(net.Conn) bool

	Logger *slog.Logger

	unary  grpc.UnaryServerInterceptor // Unary and Stream, each chained into one interceptor
	stream grpc.StreamServerInterceptor
}

// Default values for Config.
const (
	DefaultMaxRequestBytes   = 4 << 20
	DefaultMaxHeaderBytes    = 1 << 20
	DefaultMaxStreams        = 1 << 16
	DefaultStreamWindowBytes = 1 << 20
	DefaultConnWindowBytes   = 16 << 20
	DefaultMaxQueuedBytes    = 64 << 20
	DefaultMaxUnreadBytes    = 256 << 20
	DefaultHandshakeTimeout  = 10 * time.Second
	DefaultWriteTimeout      = 20 * time.Second
	DefaultStallTimeout      = 5 * time.Second
	DefaultPingMin           = 5 * time.Second
	DefaultPingIdle          = 2 * time.Hour
	DefaultPingTimeout       = 20 * time.Second
	DefaultHTTPIdle          = 5 * time.Minute
	DefaultHTTPDrain         = 300 * time.Millisecond
)

func (c Config) withDefaults() Config {
	set(&c.MaxRequestBytes, DefaultMaxRequestBytes)
	set(&c.MaxHeaderBytes, DefaultMaxHeaderBytes)
	set(&c.MaxStreams, DefaultMaxStreams)
	set(&c.StreamWindowBytes, DefaultStreamWindowBytes)
	set(&c.ConnWindowBytes, DefaultConnWindowBytes)
	set(&c.MaxQueuedBytes, DefaultMaxQueuedBytes)
	set(&c.MaxUnreadBytes, DefaultMaxUnreadBytes)
	set(&c.HandshakeTimeout, DefaultHandshakeTimeout)
	set(&c.WriteTimeout, DefaultWriteTimeout)
	set(&c.StallTimeout, DefaultStallTimeout)
	set(&c.PingMin, DefaultPingMin)
	set(&c.PingIdle, DefaultPingIdle)
	set(&c.PingTimeout, DefaultPingTimeout)
	set(&c.HTTPIdle, DefaultHTTPIdle)
	set(&c.HTTPDrain, DefaultHTTPDrain)
	limits := sizing.LimitsFor(0, c.MaxRequestBytes)
	set(&c.Requests, budget.New(limits.RequestBytes))
	set(&c.Responses, budget.New(limits.ResponseBytes))
	set(&c.Backlog, budget.New(c.Responses.Limit()))
	set(&c.ErrBusy, status.Error(codes.ResourceExhausted, budget.ErrExhausted.Error()))
	set(&c.ErrTooComplex, status.Error(codes.InvalidArgument,
		"the request has too many elements or is nested too deeply: split it"))
	if c.ChargeOf == nil {
		c.ChargeOf = func(_ context.Context, connHost string) (string, int64) { return connHost, 1 }
	}
	c.unary, c.stream = chainUnary(c.Unary), chainStream(c.Stream)
	if c.Count == nil {
		c.Count = func(int, int) {}
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}

func set[T comparable](field *T, byDefault T) {
	var zero T
	if *field == zero {
		*field = byDefault
	}
}

// method is one RPC of a registered service. Either unary or stream is set.
type method struct {
	full   string // /package.Service/Method
	srv    any
	unary  *grpc.MethodDesc
	stream *grpc.StreamDesc
	inline Inline                         // nil if the method is never started inline
	input  protoreflect.MessageDescriptor // nil unless requests expand when they are decoded
}

// Server serves registered gRPC services on one or more listeners. Its methods are safe for
// concurrent use.
type Server struct {
	cfg      Config
	ctx      context.Context
	cancel   context.CancelFunc
	running  sync.WaitGroup // connections and handlers
	handler  http.Handler   // serves non-gRPC requests; may be nil
	evicting atomic.Bool    // evictStalled is running

	mu        sync.Mutex
	services  map[string]grpc.ServiceInfo
	methods   map[string]*method
	serving   bool
	stopping  bool
	listeners map[net.Listener]struct{}
	conns     map[*conn]struct{}
	// redirectUntil is the end of the latest Redirect's period.
	redirectUntil time.Time
}

// NewServer returns a Server without services.
func NewServer(cfg Config) *Server {
	s := &Server{
		cfg:       cfg.withDefaults(),
		services:  make(map[string]grpc.ServiceInfo),
		methods:   make(map[string]*method),
		listeners: make(map[net.Listener]struct{}),
		conns:     make(map[*conn]struct{}),
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	for _, b := range []*budget.Budget{s.cfg.Requests, s.cfg.Responses, s.cfg.Backlog} {
		b.OnShortage(s.ctx, s.reclaim)
	}
	return s
}

// RegisterService implements grpc.ServiceRegistrar. Like grpc-go, it panics if the service is
// already registered, if impl has the wrong type, or if Serve has been called.
func (s *Server) RegisterService(desc *grpc.ServiceDesc, impl any) {
	if impl != nil {
		if want := reflect.TypeOf(desc.HandlerType).Elem(); !reflect.TypeOf(impl).Implements(want) {
			panic(fmt.Sprintf("grpcserver: %T does not implement %v", impl, want))
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, exists := s.services[desc.ServiceName]; exists || s.serving {
		panic(fmt.Sprintf("grpcserver: service %s is registered twice or after Serve",
			desc.ServiceName))
	}
	info := grpc.ServiceInfo{Metadata: desc.Metadata}
	for i := range desc.Methods {
		d := &desc.Methods[i]
		full := "/" + desc.ServiceName + "/" + d.MethodName
		s.methods[full] = &method{
			full: full, srv: impl, unary: d, inline: s.cfg.Inline[full],
			input: expandingInput(desc.ServiceName, d.MethodName),
		}
		info.Methods = append(info.Methods, grpc.MethodInfo{Name: d.MethodName})
	}
	for i := range desc.Streams {
		d := &desc.Streams[i]
		full := "/" + desc.ServiceName + "/" + d.StreamName
		s.methods[full] = &method{
			full: full, srv: impl, stream: d, inline: s.cfg.Inline[full],
			input: expandingInput(desc.ServiceName, d.StreamName),
		}
		info.Methods = append(info.Methods, grpc.MethodInfo{
			Name: d.StreamName, IsClientStream: d.ClientStreams, IsServerStream: d.ServerStreams,
		})
	}
	s.services[desc.ServiceName] = info
}

// HandleHTTP sets the handler for non-gRPC requests, which otherwise get an HTTP error. It must be
// called before Serve. A later call replaces the handler.
func (s *Server) HandleHTTP(handler http.Handler) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.serving {
		panic("grpcserver: HandleHTTP called after Serve")
	}
	s.handler = handler
}

// GetServiceInfo returns the registered services by name, for reflection.
func (s *Server) GetServiceInfo() map[string]grpc.ServiceInfo {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.services)
}

// Serve accepts connections until the server stops, and then returns nil. It returns an error if
// the listener fails, and grpc.ErrServerStopped if the server was already stopped. It closes the
// listener.
func (s *Server) Serve(listener net.Listener) error {
	defer listener.Close()
	s.mu.Lock()
	s.serving = true
	stopping := s.stopping
	s.listeners[listener] = struct{}{}
	s.mu.Unlock()
	if stopping {
		return grpc.ErrServerStopped
	}
	for {
		nc, err := listener.Accept()
		if err != nil {
			s.mu.Lock()
			defer s.mu.Unlock()
			delete(s.listeners, listener)
			if s.stopping {
				return nil
			}
			return fmt.Errorf("accept: %w", err)
		}
		s.start(nc)
	}
}

func (s *Server) start(nc net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping || s.redirectsLocked(nc) {
		_ = nc.Close()
		return
	}
	c := newConn(s, nc)
	s.conns[c] = struct{}{}
	s.running.Add(1)
	go c.runConn()
}

func (s *Server) removeConn(c *conn) {
	s.mu.Lock()
	delete(s.conns, c)
	s.mu.Unlock()
}

// GracefulStop stops accepting connections and calls, and waits for the in-flight calls to finish.
// Stop interrupts it.
func (s *Server) GracefulStop() {
	conns := s.stopAccepting()
	for _, c := range conns {
		c.drain()
	}
	timer := time.AfterFunc(s.cfg.HTTPDrain, func() {
		for _, c := range conns {
			c.cancelExchanges()
		}
	})
	defer timer.Stop()
	s.running.Wait()
}

// Stop closes all connections, cancels all calls, and waits for their goroutines to exit.
func (s *Server) Stop() {
	conns := s.stopAccepting()
	s.cancel()
	for _, c := range conns {
		c.fail(errStopped)
	}
	s.running.Wait()
}

var errStopped = errors.New("the server is stopping")

func (s *Server) stopAccepting() []*conn {
	s.mu.Lock()
	s.stopping = true
	for l := range s.listeners {
		_ = l.Close()
	}
	s.mu.Unlock()
	return s.connections()
}

func (s *Server) connections() []*conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.conns))
}
