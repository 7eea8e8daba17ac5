package logqueue

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// Callers wait for at most maxWait in total during each waitPeriod. That is well below the
	// default election timeout.
	maxWait    = 250 * time.Millisecond
	waitPeriod = 2 * time.Second
	// maxRecords limits the queue.
	maxRecords = 4096
	// flushTimeout limits Flush.
	flushTimeout = 500 * time.Millisecond
)

// Wrap returns a logger that queues its records for log. It returns log if that already does.
func Wrap(log *slog.Logger) *slog.Logger {
	if _, ok := log.Handler().(handler); ok {
		return log
	}
	return slog.New(handler{log.Handler(), &queue{root: log.Handler()}})
}

// Flush waits briefly until the records of a logger from Wrap have been written.
func Flush(log *slog.Logger) {
	h, ok := log.Handler().(handler)
	if !ok {
		return
	}
	h.queue.mu.Lock()
	idle := h.queue.idle
	h.queue.mu.Unlock()
	if idle != nil {
		wait.Within(flushTimeout, idle)
	}
}

type handler struct {
	slog.Handler
	queue *queue
}

// WithAttrs implements slog.Handler.
func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.Handler.WithAttrs(attrs), h.queue}
}

// WithGroup implements slog.Handler.
func (h handler) WithGroup(name string) slog.Handler {
	return handler{h.Handler.WithGroup(name), h.queue}
}

// Handle implements slog.Handler.
func (h handler) Handle(ctx context.Context, r slog.Record) error {
	q, record, written := h.queue, r.Clone(), make(chan struct{})
	allowed := q.add(func() {
		_ = h.Handler.Handle(ctx, record) // slog.Logger ignores the error too
		close(written)
	})
	if allowed > 0 {
		began := time.Now()
		wait.Within(allowed, written)
		q.mu.Lock()
		q.waited += time.Since(began)
		q.mu.Unlock()
	}
	return nil
}

type queue struct {
	root slog.Handler

	mu      sync.Mutex
	writes  []func()
	dropped int
	idle    chan struct{} // closed when runWrites returns; nil if it is not running
	// waited is how long callers have waited since period.
	period time.Time
	waited time.Duration
}

// add queues a write and returns how long the caller may wait for it.
func (q *queue) add(write func()) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.writes) == maxRecords {
		q.dropped++
		return 0
	}
	q.writes = append(q.writes, write)
	if q.idle == nil {
		// A new period begins only after the output has caught up.
		if now := time.Now(); now.Sub(q.period) > waitPeriod {
			q.period, q.waited = now, 0
		}
		q.idle = make(chan struct{})
		go q.runWrites()
	}
	return maxWait - q.waited
}

func (q *queue) runWrites() {
	for {
		q.mu.Lock()
		writes, dropped := q.writes, q.dropped
		if q.writes, q.dropped = nil, 0; len(writes) == 0 {
			close(q.idle)
			q.idle = nil
			q.mu.Unlock()
			return
		}
		q.mu.Unlock()
		for _, write := range writes {
			write()
		}
		if dropped > 0 {
			slog.New(q.root).Warn("dropped log messages because the log output was blocked",
				"count", dropped)
		}
	}
}
