package etcdhttp

import (
	"context"
	"io"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/api/portmux"
	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// drainTimeout is how long a forwarded connection without a write stays open once its proxy is
	// stopping.
	drainTimeout = time.Second
	// flushDelay is the time that the server gets to send the response of a handler that returned.
	flushDelay = 50 * time.Millisecond
)

// Writes counts the requests in flight that a client cannot safely retry, so that a shutdown can
// wait for them. The zero value is ready, and safe for concurrent use.
type Writes struct {
	active  atomic.Int64
	reading atomic.Int64 // the active writes that are waiting for their request body
}

// Track returns a handler whose writes are counted.
func (c *Writes) Track(handler http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet && !slices.Contains(streamingPaths, r.URL.Path) {
			c.active.Add(1)
			defer c.active.Add(-1)
			if r.ContentLength != 0 {
				r = new(*r) // net/http inspects the body of the original
				r.Body = trackedBody{r.Body, c}
			}
		}
		handler.ServeHTTP(w, r)
	})
}

type trackedBody struct {
	io.ReadCloser
	writes *Writes
}

func (b trackedBody) Read(p []byte) (int, error) {
	b.writes.reading.Add(1)
	defer b.writes.reading.Add(-1)
	return b.ReadCloser.Read(p)
}

// IsExecuting reports whether a write is waiting for the server rather than for its request body.
func (c *Writes) IsExecuting() bool { return c.active.Load() > c.reading.Load() }

// Wait returns once the writes have their responses, or ctx is done.
func (c *Writes) Wait(ctx context.Context) {
	for active := c.active.Load(); active > 0 && ctx.Err() == nil; wait.For(ctx, flushDelay) {
		active = c.active.Load()
	}
}

// writesKey is the context key for the *Writes of a forwarded connection.
type writesKey struct{}

// closeOnDrain closes a forwarded connection once its proxy is stopping. It returns the context for
// the connection's requests.
func closeOnDrain(ctx context.Context, conn net.Conn) context.Context {
	forwarded := portmux.WithDrain(ctx, conn)
	if forwarded == ctx {
		return ctx
	}
	writes := new(Writes)
	portmux.OnDrain(forwarded, func() {
		time.AfterFunc(drainTimeout, func() {
			writes.Wait(ctx)
			_ = conn.Close()
		})
	})
	return context.WithValue(forwarded, writesKey{}, writes)
}

// withDrain makes a client reconnect after its response if the connection's proxy is stopping.
func withDrain(handler http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		writes, forwarded := r.Context().Value(writesKey{}).(*Writes)
		if !forwarded {
			handler.ServeHTTP(w, r)
			return
		}
		if portmux.IsDraining(r.Context()) {
			w.Header().Set("Connection", "close")
		}
		writes.Track(handler).ServeHTTP(w, r)
	})
}
