package grpcserver

import (
	"errors"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
	"golang.org/x/net/http2"
	"google.golang.org/grpc/metadata"
)

// Gate makes load-balancing clients avoid a server that is not ready, while the server stays
// reachable for diagnostics.
//
// A gRPC client sends calls to every server whose SETTINGS frame it has received. A starting etcd
// withholds that frame, so clients use another server or wait, and no call fails. But that also
// blocks status calls. The gate therefore opens a connection briefly:
//
//  1. The frame is delayed by about half a second. Meanwhile, a client that knows a ready
//     server uses it. Clients that do not wait for the frame are not delayed.
//  2. A connection that then makes a call that Admit redirects, or no call at all, gets a
//     GOAWAY. A redirected call is held until the server is ready; hold.go has the exceptions.
//  3. A load-balancing client reconnects at once. That connection gets no SETTINGS until the
//     server is ready, so later calls go to another server, or wait if there is no other.
//
// A proxy gets no GOAWAY, because it would keep sending calls anyway. All its calls are held.
//
// The handshake does not show which call will follow, so a load-balancing client can send a call
// in step 2. If the server stays unready, that call succeeds only if the client retries it. Strict
// gives up the status calls to rule that out.
type Gate struct {
	// Ready is closed when the server first becomes ready.
	Ready <-chan struct{}
	// Strict withholds every SETTINGS frame that a client waits for until Ready is closed.
	Strict bool
	// Outage is optional. While a server is no longer ready, it returns a channel that is closed
	// when the server is ready again. Otherwise it returns nil. It must not block.
	Outage func() <-chan struct{}
	// Admit returns nil to serve a call, ErrRedirect to redirect it, or the status to respond with.
	// message is nil for a stream and for a compressed request. Admit must not block.
	Admit func(method string, md metadata.MD, message []byte) error
	// RetryStatus is optional. It returns a status after which the client of a redirected call is
	// known to repeat the call, or nil if there is none. It must not block.
	RetryStatus func(method string, md metadata.MD) error

	mu        sync.Mutex
	redirects []redirect // oldest first
}

// ErrRedirect is returned by Gate.Admit for a call that belongs on another server.
var ErrRedirect = errors.New("retry the call on another server")

const (
	// The handshake delay is random, so that a redirected call is unlikely to be retried on another
	// server that is also not ready. It exceeds the 250 ms after which gRPC's pick_first policy
	// tries the next address, and stays below the 1 s timeout of a Kubernetes probe.
	minHandshakeDelay = 300 * time.Millisecond
	maxHandshakeDelay = 600 * time.Millisecond
	// firstCallTimeout is how long a connection may stay without a call.
	firstCallTimeout = 250 * time.Millisecond
	// reconnectWindow is the time after a redirect during which a new connection from the same host
	// is assumed to come from the redirected client.
	reconnectWindow = 500 * time.Millisecond
	// maxHold limits how long SETTINGS is withheld from a redirected client (step 3 in Gate). Most
	// clients abandon a handshake after 20 s.
	maxHold = time.Minute
	// maxRedirects limits the number of recorded redirects.
	maxRedirects = 4096
)

// redirect records that a client host was redirected.
type redirect struct {
	host string
	at   time.Time
}

func hostOf(nc net.Conn) string {
	host, _, _ := net.SplitHostPort(nc.RemoteAddr().String()) // empty for a unix socket
	return host
}

func (g *Gate) noteRedirect(host string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.redirects) == maxRedirects {
		g.redirects = g.redirects[1:]
	}
	g.redirects = append(g.redirects, redirect{host, time.Now()})
}

// handshakeDelay returns the delay for a new connection from host.
func (g *Gate) handshakeDelay(host string) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	for len(g.redirects) > 0 && time.Since(g.redirects[0].at) > reconnectWindow {
		g.redirects = g.redirects[1:]
	}
	if i := slices.IndexFunc(g.redirects, func(r redirect) bool { return r.host == host }); i >= 0 {
		g.redirects = slices.Delete(g.redirects, i, i+1)
		return maxHold
	}
	return minHandshakeDelay + rand.N(maxHandshakeDelay-minHandshakeDelay)
}

// pending returns a channel that is closed when the server becomes ready, or nil if it is ready.
func (g *Gate) pending() <-chan struct{} {
	if g == nil {
		return nil
	}
	if !wait.IsClosed(g.Ready) {
		return g.Ready
	}
	if g.Outage == nil {
		return nil
	}
	return g.Outage()
}

// isGated reports whether the gate currently applies to the connection.
func (c *conn) isGated() bool { return c.gate.pending() != nil }

// delayHandshake returns when the delay has passed, the server is ready, or the client
// sends a request without waiting for the handshake.
func (c *conn) delayHandshake() error {
	ready := c.gate.pending()
	if ready == nil {
		return nil
	}
	var deadline time.Time // none
	if !c.gate.Strict || wait.IsClosed(c.gate.Ready) {
		delay := c.gate.handshakeDelay(c.host)
		c.currentDelay.Store(int64(delay))
		defer c.currentDelay.Store(0)
		deadline = time.Now().Add(delay)
	}
	_ = c.nc.SetReadDeadline(deadline)
	peeked := make(chan struct{})
	var waker sync.WaitGroup
	waker.Go(func() {
		select {
		case <-ready:
			_ = c.nc.SetReadDeadline(time.Now())
		case <-peeked:
		}
	})
	err := c.peekRequest()
	close(peeked)
	waker.Wait()
	if err != nil && !os.IsTimeout(err) {
		return err
	}
	c.mu.Lock()
	c.proxy = err == nil // gRPC libraries wait for SETTINGS; nginx and Go's net/http do not
	c.mu.Unlock()
	time.AfterFunc(firstCallTimeout, c.redirectIfUnused)
	return c.nc.SetReadDeadline(time.Now().Add(c.s.cfg.HandshakeTimeout))
}

// peekRequest waits until the read buffer has a HEADERS frame or is full.
func (c *conn) peekRequest() error {
	for offset := 0; offset+frameHeader <= c.br.Size(); {
		b, err := c.br.Peek(offset + frameHeader)
		if err != nil {
			return err
		}
		h := b[offset:]
		if http2.FrameType(h[3]) == http2.FrameHeaders {
			break
		}
		offset += frameHeader + int(h[0])<<16 + int(h[1])<<8 + int(h[2])
	}
	return nil
}

func (c *conn) redirectIfUnused() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err == nil && c.lastID == 0 && !c.proxy && c.isGated() {
		c.redirect()
		c.flushSoon()
	}
}

// redirect makes the client send its next calls elsewhere. mu is held.
func (c *conn) redirect() {
	if c.redirectedAt.IsZero() {
		c.redirectedAt = time.Now()
		c.gate.noteRedirect(c.host)
		c.announceGoAway()
	}
}

// passGate reports whether a call may start. If not, it has rejected, held or refused the call. mu
// is held.
func (c *conn) passGate(st *stream, message []byte) bool {
	var err error
	if c.isGated() {
		var payload []byte
		if len(message) > 0 && message[0] == 0 {
			payload = message[messagePrefix:]
		}
		err = c.gate.Admit(st.method.full, st.req.md, payload)
	}
	switch {
	case err == nil:
		c.lastServedID = max(c.lastServedID, st.id)
	case errors.Is(err, ErrRedirect):
		c.divert(st)
	default:
		c.reject(st, err)
	}
	return err == nil
}
