package portmux

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/http2"

	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// Limits.
const (
	// DecideMax is the time that a connection has to complete the TLS handshake and send its first
	// bytes before it is closed.
	DecideMax = 10 * time.Second
	// MaxUndecided limits the unclassified connections of a port. A further connection evicts the
	// oldest one.
	MaxUndecided = 4096
	// acceptRetryDelay is the delay after Accept fails, for example because the process is out of
	// file descriptors.
	acceptRetryDelay = 50 * time.Millisecond
)

// prefaceBytes is how much an HTTP/2 client sends before it waits for the server: the connection
// preface and the header of its SETTINGS frame (RFC 9113, 3.4).
const prefaceBytes = len(http2.ClientPreface) + 9

// maxFirstBytes limits how much of a possible HTTP/1 request line is read.
const maxFirstBytes = 4 << 10

// tlsHandshake is the first byte of a TLS connection, the type of its first record.
const tlsHandshake = 0x16

// errUnknownProtocol closes a connection without a response, as etcd does.
var errUnknownProtocol = errors.New("the first line is neither HTTP/1 nor HTTP/2")

// Protocols selects the protocols that a port serves.
type Protocols int

// Values of Protocols.
const (
	// Both serves gRPC and HTTP. The gRPC listener gets all HTTP/2 connections.
	Both Protocols = iota
	// OnlyGRPC and OnlyHTTP pass all connections to one listener.
	OnlyGRPC
	OnlyHTTP
)

// String returns a name for log messages.
func (p Protocols) String() string {
	return [...]string{"gRPC and HTTP", "gRPC", "HTTP"}[p]
}

// Divert returns nil, or the function that takes over a connection; see Config.Divert.
type Divert = func(net.Conn) func(net.Conn)

// Config configures a Port. The zero value uses the default limits and serves both protocols
// without TLS.
type Config struct {
	DecideMax    time.Duration
	MaxUndecided int

	Protocols Protocols
	// TLS, if not nil, enables TLS. Its NextProtos should be h2 and http/1.1. Plaintext connections
	// are then closed unless Plain is set.
	TLS   *tls.Config
	Plain bool
	// Mark, if not empty, is a prefix that routes a connection to the Marked listener. It precedes
	// any TLS handshake. Its first byte must not be a valid start of HTTP or TLS.
	Mark string
	// Rejected, if not nil, is called when a TLS handshake fails. It is called concurrently.
	Rejected func(conn *tls.Conn, err error)
	// Divert, if not nil, is called with each connection, which is a *tls.Conn after a handshake.
	// If it returns a function, that takes the connection instead of a listener. Neither may block.
	Divert Divert
}

// Port distributes the connections of one listener by protocol.
type Port struct {
	cfg      Config
	listener net.Listener
	grpc     *subListener
	http     *subListener
	marked   *subListener
	wait     sync.WaitGroup

	undecided *pendingConns
	ctx       context.Context // canceled by Drain and Close
	end       context.CancelFunc
	// mu is held while setting the deadline of an unclassified connection, so that the deadline
	// stays in the past once draining is true.
	mu       sync.Mutex
	draining bool
}

// Split takes ownership of listener and starts accepting connections.
func Split(listener net.Listener, cfg Config) *Port {
	cfg.DecideMax = cmp.Or(cfg.DecideMax, DecideMax)
	cfg.MaxUndecided = cmp.Or(cfg.MaxUndecided, MaxUndecided)
	p := &Port{
		cfg: cfg, listener: listener, undecided: newPending(cfg.MaxUndecided),
	}
	p.ctx, p.end = context.WithCancel(context.Background())
	p.grpc, p.http = newSubListener(listener.Addr()), newSubListener(listener.Addr())
	p.marked = newSubListener(listener.Addr())
	p.wait.Go(p.runAccept)
	return p
}

// GRPC returns the listener for HTTP/2 connections, which carry both gRPC and other requests.
// Closing it does not affect the other listeners; further connections for it are closed.
func (p *Port) GRPC() net.Listener { return p.grpc }

// HTTP returns the listener for HTTP/1.1, and with OnlyHTTP also for HTTP/2. The HTTP server treats
// its connections as plaintext; see ConfigureHTTP.
func (p *Port) HTTP() net.Listener { return p.http }

// Marked returns the listener for connections that start with Config.Mark. The mark is stripped
// before they are accepted.
func (p *Port) Marked() net.Listener { return p.marked }

// Protocols returns the protocols that the port serves.
func (p *Port) Protocols() Protocols { return p.cfg.Protocols }

// AcceptsTLS reports whether the port accepts TLS connections.
func (p *Port) AcceptsTLS() bool { return p.cfg.TLS != nil }

// AcceptsPlaintext reports whether the port accepts connections without TLS.
func (p *Port) AcceptsPlaintext() bool { return p.cfg.TLS == nil || p.cfg.Plain }

// Drain stops accepting and closes the unclassified connections, which have not sent a request yet.
// It returns when they are closed. The per-protocol listeners stay open.
func (p *Port) Drain() error {
	err := p.listener.Close()
	p.end()
	p.mu.Lock()
	p.draining = true
	p.undecided.each(func(conn net.Conn) { _ = conn.SetReadDeadline(past) })
	p.mu.Unlock()
	p.wait.Wait()
	return err
}

// past is a deadline that has already expired.
var past = time.Unix(1, 0)

// setDeadline sets a deadline on an unclassified connection, or an expired one while draining.
func (p *Port) setDeadline(set func(time.Time) error, t time.Time) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.draining {
		t = past
	}
	return set(t)
}

// removePending removes a classified connection from the pending set and clears its deadline. It
// reports whether the connection is still open.
func (p *Port) removePending(conn net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.undecided.remove(conn) && conn.SetDeadline(time.Time{}) == nil
}

// Close closes the listener, the per-protocol listeners and all unclassified connections, and waits
// for the goroutines to exit.
func (p *Port) Close() error {
	err := p.listener.Close()
	p.end()
	p.undecided.closeAll()
	_ = p.grpc.Close()
	_ = p.http.Close()
	_ = p.marked.Close()
	p.wait.Wait()
	return err
}

func (p *Port) runAccept() {
	for {
		conn, err := p.listener.Accept()
		switch {
		case err == nil:
			if p.undecided.admit(conn) {
				p.wait.Go(func() { p.runClassify(conn) })
			}
		case p.isClosed():
			return
		default:
			wait.For(p.ctx, acceptRetryDelay)
		}
	}
}

func (p *Port) isClosed() bool { return p.ctx.Err() != nil }

// runClassify classifies a connection and hands it to the matching listener.
func (p *Port) runClassify(conn net.Conn) {
	decided, deliver, err := p.classify(conn)
	if !p.removePending(conn) || err != nil {
		_ = conn.Close()
		return
	}
	deliver(decided)
}

// classify returns a connection that replays the bytes already read, and the function that hands it
// to its listener.
func (p *Port) classify(raw net.Conn) (net.Conn, func(net.Conn), error) {
	if err := p.setDeadline(raw.SetDeadline, time.Now().Add(p.cfg.DecideMax)); err != nil {
		return nil, nil, err
	}
	conn, isMarked, err := p.stripMark(raw)
	if err != nil {
		return nil, nil, err
	}
	if p.cfg.TLS != nil {
		if conn, err = p.decrypt(conn, raw); err != nil {
			return nil, nil, err
		}
	}
	if isMarked {
		return conn, p.marked.deliver, nil
	}
	if p.cfg.Divert != nil {
		if take := p.cfg.Divert(conn); take != nil {
			return conn, take, nil
		}
	}
	if p.cfg.Protocols == OnlyHTTP {
		// net/http recognizes the negotiated HTTP/2 only on a bare *tls.Conn.
		if s := State(conn); s == nil || s.NegotiatedProtocol != http2.NextProtoTLS {
			conn = replay(conn, nil)
		}
		return conn, p.http.deliver, nil
	}
	prefix, v, err := sniff(conn)
	switch {
	case err != nil:
		return nil, nil, err
	case v == isHTTP1 && p.cfg.Protocols == Both:
		return replay(conn, prefix), p.http.deliver, nil
	case v == isHTTP2 || p.cfg.Protocols == OnlyGRPC:
		return replay(conn, prefix), p.grpc.deliver, nil
	}
	// Send no error response: a client that speaks another protocol would not understand it.
	return nil, nil, errUnknownProtocol
}

// stripMark reports whether a connection starts with Config.Mark, and consumes the mark.
func (p *Port) stripMark(conn net.Conn) (net.Conn, bool, error) {
	if p.cfg.Mark == "" {
		return conn, false, nil
	}
	prefix := make([]byte, len(p.cfg.Mark))
	if _, err := io.ReadFull(conn, prefix[:1]); err != nil {
		return nil, false, err
	}
	if prefix[0] != p.cfg.Mark[0] {
		return replay(conn, prefix[:1]), false, nil
	}
	if _, err := io.ReadFull(conn, prefix[1:]); err != nil || string(prefix) != p.cfg.Mark {
		return nil, false, errUnknownProtocol
	}
	return conn, true, nil
}

// decrypt performs the TLS handshake. With Config.Plain, it does so only if the client starts one.
// raw is the accepted connection that conn reads from.
func (p *Port) decrypt(conn, raw net.Conn) (net.Conn, error) {
	if p.cfg.Plain {
		first := make([]byte, 1)
		if _, err := conn.Read(first); err != nil {
			return nil, err
		}
		conn = replay(conn, first)
		if first[0] != tlsHandshake {
			return conn, nil
		}
	}
	secure := tls.Server(conn, p.cfg.TLS)
	// The connection's deadline covers I/O. This timeout covers any other wait in the handshake.
	ctx, cancel := context.WithTimeout(p.ctx, p.cfg.DecideMax)
	defer cancel()
	err := secure.HandshakeContext(ctx)
	// Do not report a connection that failed because it was evicted.
	if err != nil && p.cfg.Rejected != nil && !p.isClosed() && p.undecided.has(raw) {
		p.cfg.Rejected(secure, err)
	}
	return secure, err
}

// protocol is the protocol detected from the first bytes of a connection.
type protocol int

const (
	unknown protocol = iota // more bytes are needed
	isHTTP2
	isHTTP1
	isNeither
)

// detect returns the protocol that starts with these bytes.
func detect(prefix []byte) protocol {
	seen := min(len(prefix), len(http2.ClientPreface))
	if string(prefix[:seen]) == http2.ClientPreface[:seen] {
		if len(prefix) < prefaceBytes {
			return unknown
		}
		return isHTTP2
	}
	line, _, whole := bytes.Cut(prefix, []byte("\n"))
	switch {
	case !whole && len(prefix) < maxFirstBytes:
		return unknown
	case !whole || requestLine().Match(line): // an overlong line is assumed to contain a long path
		return isHTTP1
	}
	return isNeither
}

// requestLine matches an HTTP/1 request line.
var requestLine = textutil.Regexp(`^\S+ .* HTTP/\d\.\d\r?$`)

// sniff reads until the protocol is known, and returns the bytes that it has read.
func sniff(conn net.Conn) ([]byte, protocol, error) {
	prefix := make([]byte, 0, prefaceBytes)
	for {
		n, err := conn.Read(prefix[len(prefix):cap(prefix)])
		prefix = prefix[:len(prefix)+n]
		if v := detect(prefix); v != unknown {
			return prefix, v, nil
		}
		if err != nil {
			return nil, unknown, err
		}
		if len(prefix) == cap(prefix) {
			prefix = slices.Grow(prefix, maxFirstBytes-len(prefix))[:len(prefix):maxFirstBytes]
		}
	}
}

// subListener is the listener for one protocol.
type subListener struct {
	addr  net.Addr
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

func newSubListener(addr net.Addr) *subListener {
	return &subListener{addr: addr, conns: make(chan net.Conn), done: make(chan struct{})}
}

func (h *subListener) deliver(conn net.Conn) {
	select {
	case h.conns <- conn:
	case <-h.done:
		_ = conn.Close()
	}
}

// Accept returns the next connection, or net.ErrClosed after Close.
func (h *subListener) Accept() (net.Conn, error) {
	select {
	case conn := <-h.conns:
		return conn, nil
	case <-h.done:
		return nil, net.ErrClosed
	}
}

// Close unblocks Accept. The Port stays open.
func (h *subListener) Close() error {
	h.once.Do(func() { close(h.done) })
	return nil
}

// Addr returns the address of the shared listener.
func (h *subListener) Addr() net.Addr { return h.addr }

// replayConn returns the bytes consumed during classification before it reads from the connection.
// Read must not be called concurrently.
type replayConn struct {
	netutil.Wrapper
	buffered []byte
	// unfinished is set while a regular close would pass for the end of a response.
	unfinished atomic.Bool
}

func replay(conn net.Conn, buffered []byte) *replayConn {
	return &replayConn{Wrapper: netutil.Wrapper{Conn: conn}, buffered: buffered}
}

// Close closes the connection, or resets it in the middle of a response.
func (c *replayConn) Close() error {
	if c.unfinished.Load() {
		netutil.Reset(c.Conn)
		return nil
	}
	return c.Conn.Close()
}

// Read returns the buffered bytes first.
func (c *replayConn) Read(b []byte) (int, error) {
	if len(c.buffered) == 0 {
		return c.Conn.Read(b)
	}
	n := copy(b, c.buffered)
	if c.buffered = c.buffered[n:]; len(c.buffered) == 0 {
		c.buffered = nil
	}
	return n, nil
}
