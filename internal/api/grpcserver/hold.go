package grpcserver

import (
	"sync/atomic"
	"time"

	"golang.org/x/net/http2"

	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// maxBalancedHold is how long the call of a load-balancing client is held before it is refused.
	// A starting server is normally ready sooner, even if it has to wait for an election.
	maxBalancedHold = 2 * time.Second
	// refusalRetryInterval is the time after which a refusal that was premature is tried again.
	refusalRetryInterval = 100 * time.Millisecond
)

// holder is the state of a connection whose calls may wait for the Gate. conn.mu guards it.
type holder struct {
	// proxy is set if the peer appears to be a proxy instead of a gRPC library.
	proxy        bool
	redirectedAt time.Time // when the Gate sent its GOAWAY; zero if it has not
	// lastServedID is the highest stream that may have had an effect. A client can safely repeat
	// the calls above it.
	lastServedID uint32
	holding      bool        // runHold has been started
	refuseTimer  *time.Timer // runs refuseIfBalanced at refuseAt; nil before the first use
	refuseAt     time.Time   // zero if the timer is not set
	// currentDelay is the duration of the handshake delay in progress, or 0. Other connections
	// read it without this connection's lock.
	currentDelay atomic.Int64
}

// divert handles a call that belongs on another server. Refusing it is the last resort: proxies
// do not retry a refused call, and gRPC libraries do so at most once. mu is held.
func (c *conn) divert(st *stream) {
	st.gated = true
	inOutage := wait.IsClosed(c.gate.Ready) && c.isGated()
	if c.leaving || inOutage {
		// Waiting would not help: the server is stopping, or may need an operator.
		c.refuseHeld()
		return
	}
	if !c.holding {
		c.holding = true
		c.s.running.Add(1)
		go c.runHold()
	}
	if c.proxy {
		return
	}
	c.redirect()
	if c.gate.RetryStatus != nil {
		if err := c.gate.RetryStatus(st.method.full, st.req.md); err != nil {
			c.reject(st, err)
			return
		}
	}
	hold := maxBalancedHold
	if st.req.timeout > 0 {
		hold = min(hold, st.req.timeout/2) // leave time for the retry
	}
	c.scheduleRefusal(hold)
}

// runHold starts the held calls when the server becomes ready.
func (c *conn) runHold() {
	defer c.s.running.Done()
	select {
	case <-c.gate.Ready:
	case <-c.ctx.Done():
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.holding = false
	for _, st := range c.streams {
		if !st.gated {
			continue
		}
		st.gated = false
		switch {
		case !st.isIdle() || !c.passGate(st, nil):
		case st.method.stream != nil:
			c.startStream(st)
		default: // not inline, which only the reading goroutine may do
			c.startHandler(st, c.takeRequest(st))
		}
	}
	c.flushSoon()
}

// scheduleRefusal arranges for refuseIfBalanced to run after d at the latest. mu is held.
func (c *conn) scheduleRefusal(d time.Duration) {
	at := time.Now().Add(d)
	switch {
	case c.refuseTimer == nil:
		c.refuseTimer = time.AfterFunc(d, c.refuseIfBalanced)
		c.refuseAt = at
	case c.refuseAt.IsZero() || at.Before(c.refuseAt):
		c.refuseTimer.Reset(d)
		c.refuseAt = at
	}
}

// refuseIfBalanced refuses the held calls if the client may have a ready server, where they would
// succeed even if this one never becomes ready. Such a client reconnects after a GOAWAY.
//
// A client that has only this server also reconnects if it makes another call. It retries a refused
// call only once, so that retry must wait in a handshake instead of being held and refused again.
func (c *conn) refuseIfBalanced() {
	others := c.s.connections()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.refuseAt = time.Time{}
	if !c.isGated() || !c.hasHeldCalls() {
		return
	}
	var reconnected, withheld, opensSoon bool
	for _, other := range others {
		if other != c && other.host == c.host && !other.openedAt.Before(c.redirectedAt) {
			delay := time.Duration(other.currentDelay.Load())
			reconnected = true
			withheld = withheld || delay == maxHold
			opensSoon = opensSoon || delay > 0 && delay < maxHold
		}
	}
	switch {
	case withheld || reconnected && !opensSoon:
		c.gate.noteRedirect(c.host) // the record of the GOAWAY may have expired
		c.refuseHeld()
		c.flushSoon()
	case opensSoon || time.Since(c.redirectedAt) < maxBalancedHold:
		c.scheduleRefusal(refusalRetryInterval)
	}
}

// hasHeldCalls reports whether a call waits for the Gate. mu is held.
func (c *conn) hasHeldCalls() bool {
	for _, st := range c.streams {
		if st.gated {
			return true
		}
	}
	return false
}

// refuseHeld ends the held calls in a way that tells the client that they had no effect. gRPC's C
// core ignores REFUSED_STREAM, and retries only the calls above the ID in a GOAWAY. mu is held.
func (c *conn) refuseHeld() {
	c.redirect()
	c.writeGoAway(c.lastServedID, http2.ErrCodeNo, nil)
	c.drainPing, c.goneAway = false, true
	for _, st := range c.streams {
		if st.gated || st.id > c.lastServedID {
			c.reset(st.id, http2.ErrCodeRefusedStream)
		}
	}
}
