package keycmd

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// progressTimer times out requests only while no data flows. It is safe for concurrent use.
type progressTimer struct {
	lastTraffic atomic.Pointer[time.Time]
	paused      atomic.Bool
}

// onTraffic implements client.Config.OnTraffic.
func (p *progressTimer) onTraffic() { p.lastTraffic.Store(new(time.Now())) }

// hasSeenTraffic reports whether data has flowed, or withTimeout has been called.
func (p *progressTimer) hasSeenTraffic() bool { return p.lastTraffic.Load() != nil }

// pauseDuring calls f, during which no request times out. No data flows while a command waits for
// the reader of its output, such as a pager.
func (p *progressTimer) pauseDuring(f func() error) error {
	p.paused.Store(true)
	defer p.paused.Store(false)
	defer p.onTraffic()
	return f()
}

// withTimeout returns a context whose deadline is exceeded once there has been no traffic for the
// given time.
func (p *progressTimer) withTimeout(
	parent context.Context, timeout time.Duration,
) (context.Context, context.CancelFunc) {
	parent, cancel := context.WithCancel(parent)
	ctx := &progressContext{Context: parent, done: make(chan struct{})}
	p.onTraffic()
	go func() {
		defer close(ctx.done)
		for ctx.err == nil {
			select {
			case <-parent.Done():
				ctx.err = parent.Err()
			case <-time.After(timeout - time.Since(*p.lastTraffic.Load())):
				if p.paused.Load() {
					p.onTraffic()
				} else if time.Since(*p.lastTraffic.Load()) >= timeout {
					ctx.err = context.DeadlineExceeded
				}
			}
		}
	}()
	return ctx, cancel
}

// progressContext can time out without having a deadline, which gRPC would send to the member. A
// canceled context would not do, because the client treats only a timeout as the member's failure.
type progressContext struct {
	context.Context
	done chan struct{}
	err  error // valid once done is closed
}

func (c *progressContext) Done() <-chan struct{} { return c.done }

func (c *progressContext) Err() error {
	if wait.IsClosed(c.done) {
		return c.err
	}
	return nil
}
