package etcdhttp

import (
	"context"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/util/budget"
)

const (
	// bodyCopies estimates the memory needed to buffer, decode and forward a request body, as a
	// multiple of its size.
	bodyCopies = 4
	// smallBodyBytes is the largest body that counts as a small request.
	smallBodyBytes = budget.SmallBytes / bodyCopies
	// minWriteRate is the rate, in bytes per second, at which a client must read a large response
	// after a grace period of bodyTimeout.
	minWriteRate = 256 << 10
)

// Memory limits the total memory of a member's HTTP requests.
type Memory struct {
	Bodies, Responses *budget.Budget
	// MaxRequestBytes is the maximum size of a write request.
	MaxRequestBytes int
}

// Limit returns a handler that charges each request body to the memory budget as next reads it, and
// puts a budget.Reservation for the response into the request's context. Reading the body fails
// with budget.ErrExhausted when the budget is used up.
func (m Memory) Limit(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		held := &requestMemory{
			body: m.Bodies.NewReservation(bodyCopies), control: http.NewResponseController(w),
			maxBodyBytes: int64(maxJSONBytes(m.MaxRequestBytes)),
		}
		host, _, _ := net.SplitHostPort(r.RemoteAddr) // empty for a Unix socket
		response := m.Responses.NewReservationFor(host, 1)
		ctx, cancel := context.WithCancel(budget.NewContext(r.Context(), response))
		defer func() {
			cancel() // cancel first, so that the request's goroutines reserve nothing more
			held.end()
			response.Release()
		}()
		r = r.WithContext(context.WithValue(ctx, memoryKey{}, held))
		if r.Body != nil && r.Body != http.NoBody {
			r.Body = meter(r, slices.Contains(streamingPaths, r.URL.Path))
		}
		next.ServeHTTP(w, r)
	})
}

type memoryKey struct{}

// requestMemory is the state of one request under Memory.Limit. A request that holds a lot of
// memory gets deadlines, so that a slow client cannot hold it forever.
type requestMemory struct {
	body         *budget.Reservation
	maxBodyBytes int64

	mu           sync.Mutex
	control      *http.ResponseController // nil once the handler has returned
	writeLimited bool
}

// memoryOf returns nil outside of Memory.Limit.
func memoryOf(ctx context.Context) *requestMemory {
	m, _ := ctx.Value(memoryKey{}).(*requestMemory)
	return m
}

func (m *requestMemory) setReadDeadline(at time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.control != nil {
		_ = m.control.SetReadDeadline(at) // fails only without a connection
	}
}

// limitWriteTime sets the write deadline for a response of sizeBytes, or clears it if the response
// is small.
func (m *requestMemory) limitWriteTime(sizeBytes int64) { m.limitWriteSince(time.Now(), sizeBytes) }

// limitWriteSince is like limitWriteTime, for a response whose first byte was written at began.
func (m *requestMemory) limitWriteSince(began time.Time, sizeBytes int64) {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	var deadline time.Time
	large := sizeBytes > budget.SmallBytes/jsonCopies
	if large {
		deadline = began.Add(bodyTimeout + time.Duration(sizeBytes/minWriteRate)*time.Second)
	}
	if m.control != nil && (large || m.writeLimited) {
		_ = m.control.SetWriteDeadline(deadline)
		m.writeLimited = large
	}
}

func (m *requestMemory) end() {
	m.limitWriteTime(0) // the connection may be reused
	m.mu.Lock()
	m.control = nil
	m.mu.Unlock()
	m.body.Release()
}

// meter wraps the body of r so that it is charged to the request's memory. Outside of Memory.Limit
// it returns the body unchanged.
func meter(r *http.Request, streaming bool) io.ReadCloser {
	memory := memoryOf(r.Context())
	if memory == nil {
		return r.Body
	}
	return &meteredBody{
		ReadCloser: r.Body, ctx: r.Context(), memory: memory, announced: r.ContentLength,
		streaming: streaming,
	}
}

// meteredBody charges each chunk of a body before the reader buffers it.
type meteredBody struct {
	io.ReadCloser
	ctx       context.Context
	memory    *requestMemory
	announced int64 // the Content-Length, or -1
	streaming bool  // the body is a stream of messages and has no overall deadline
	read      int64 // bytes read of the current message
	err       error
}

func (b *meteredBody) Read(p []byte) (int, error) {
	if b.err != nil {
		return 0, b.err
	}
	n, err := b.ReadCloser.Read(p)
	before := b.read
	if b.read += int64(n); n == 0 || before > b.memory.maxBodyBytes {
		return n, err // no reader keeps more than maxBodyBytes
	}
	if before <= smallBodyBytes && b.read > smallBodyBytes {
		// Reserve memory for the rest of a large body now, so that the request holds almost no
		// memory while it waits for the budget.
		if b.streaming {
			b.memory.setReadDeadline(time.Now().Add(bodyTimeout))
		} else if rest := min(b.announced, b.memory.maxBodyBytes) - before; rest > 0 {
			b.err = b.memory.body.Reserve(b.ctx, rest)
		}
	}
	if b.charge(int64(n)) != nil {
		return 0, b.err
	}
	return n, err
}

// charge counts n body bytes against the request's memory budget. After a failure, every later call
// returns the same error.
func (b *meteredBody) charge(n int64) error {
	if b.err == nil {
		b.err = b.memory.body.Use(b.ctx, n)
	}
	return b.err
}

// nextMessage releases the memory of the previous message of a stream.
func (b *meteredBody) nextMessage() {
	if b.streaming && b.read > smallBodyBytes {
		b.memory.setReadDeadline(time.Time{})
	}
	b.read = 0
	b.memory.body.Release()
}
