package host

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// gRPC sends an error in the trailers of a response. If they exceed the client's limit, the stream
// or the whole connection is closed, and the client cannot distinguish a rejection from a network
// failure. An error is therefore shortened if, and only if, it would not fit. That happens on its
// way to the client: the replicated state keeps the whole text, as in every release.
const (
	// defaultTrailerBytes is the limit of a Go client that announces none.
	defaultTrailerBytes = 16 << 20
	// otherTrailerBytes is the allowance for the fields that accompany an error.
	otherTrailerBytes = 512
	// shortErrorBytes is the most that remains of a shortened text.
	shortErrorBytes = 1 << 10
	// maxGreetingBytes limits the client's preface and settings.
	maxGreetingBytes = 1 << 10
)

// trailerLimits wraps a server's credentials, and records the limit that each client announces in
// its first HTTP/2 frame. grpc-go enforces that limit, but does not expose it.
type trailerLimits struct {
	credentials.TransportCredentials

	mu sync.Mutex
	// byConn has the announced limits. A call knows only the addresses of its connection, which
	// are not unique on a Unix socket or in memory.
	byConn map[connKey]map[*greetingConn]int
}

func (l *trailerLimits) add(c *greetingConn, limit int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byConn == nil {
		l.byConn = make(map[connKey]map[*greetingConn]int)
	}
	if l.byConn[c.key] == nil {
		l.byConn[c.key] = make(map[*greetingConn]int)
	}
	l.byConn[c.key][c] = limit
}

func (l *trailerLimits) remove(c *greetingConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.byConn[c.key], c)
	if len(l.byConn[c.key]) == 0 {
		delete(l.byConn, c.key)
	}
}

// limitOf returns the lowest limit among the connections that a call may have arrived on.
func (l *trailerLimits) limitOf(ctx context.Context) int {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return defaultTrailerBytes
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	announced := l.byConn[keyOf(p.LocalAddr, p.Addr)]
	if len(announced) == 0 {
		return defaultTrailerBytes
	}
	return slices.Min(slices.Collect(maps.Values(announced)))
}

type connKey struct{ local, remote string }

func keyOf(local, remote net.Addr) connKey { return connKey{fmt.Sprint(local), fmt.Sprint(remote)} }

// ServerHandshake implements credentials.TransportCredentials.
func (l *trailerLimits) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := l.TransportCredentials.ServerHandshake(raw)
	if err != nil {
		return nil, nil, err
	}
	key := keyOf(conn.LocalAddr(), conn.RemoteAddr())
	return &greetingConn{Conn: conn, limits: l, key: key}, info, nil
}

// greetingConn examines the first bytes that it reads.
type greetingConn struct {
	net.Conn
	limits   *trailerLimits
	key      connKey
	greeting []byte
	examined bool
}

func (c *greetingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if !c.examined {
		c.greeting = append(c.greeting, b[:min(n, maxGreetingBytes)]...)
		c.examine()
	}
	return n, err
}

func (c *greetingConn) examine() {
	frames := bytes.TrimPrefix(c.greeting, []byte(http2.ClientPreface))
	framer := http2.NewFramer(nil, bytes.NewReader(frames))
	framer.SetMaxReadFrameSize(maxGreetingBytes)
	frame, err := framer.ReadFrame()
	if err != nil && len(c.greeting) < maxGreetingBytes {
		return // incomplete
	}
	c.examined, c.greeting = true, nil
	if settings, ok := frame.(*http2.SettingsFrame); ok {
		if limit, announced := settings.Value(http2.SettingMaxHeaderListSize); announced {
			c.limits.add(c, int(min(limit, 1<<30)))
		}
	}
}

func (c *greetingConn) Close() error {
	c.limits.remove(c)
	return c.Conn.Close()
}

// fit returns err in a form that the client of ctx can receive, with the same status code.
func (l *trailerLimits) fit(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	limit := l.limitOf(ctx) - otherTrailerBytes
	s, isStatus := status.FromError(err)
	if !isStatus {
		s = status.FromContextError(err) // as the gRPC server does
	}
	if trailerBytes(s) <= limit {
		return err
	}
	const maxEncodedBytes = 3 // of one byte of valid text
	short := s.Proto()
	short.Message = shorten(s.Message(), min(shortErrorBytes, limit/maxEncodedBytes))
	if trailerBytes(status.FromProto(short)) > limit {
		short.Details = nil
	}
	return status.ErrorProto(short)
}

// fitStream is an interceptor that applies fit to the error of a stream.
func (l *trailerLimits) fitStream(
	srv any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler,
) error {
	return l.fit(stream.Context(), handle(srv, stream))
}

// trailerBytes returns the size of a status in the trailers. The message is percent-encoded, and
// details repeat the whole status in base64.
func trailerBytes(s *status.Status) (n int) {
	for _, r := range s.Message() {
		if r >= ' ' && r <= '~' && r != '%' {
			n++
		} else {
			n += 3 * utf8.RuneLen(r)
		}
	}
	if p := s.Proto(); len(p.GetDetails()) > 0 {
		n += proto.Size(p) * 4 / 3
	}
	return n
}

// shorten returns the beginning of text, in valid UTF-8, followed by the original size.
func shorten(text string, limit int) string {
	if len(text) <= limit {
		return strings.ToValidUTF8(text, "?")
	}
	beginning := strings.ToValidUTF8(text[:max(limit, 0)], "")
	return fmt.Sprintf("%s... (shortened from %d bytes)", beginning, len(text))
}
