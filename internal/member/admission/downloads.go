package admission

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// maxDownloads limits a member's snapshot downloads, because each pins database files on disk.
	maxDownloads = 4
	// downloadStall is how long a client may stop reading before another one can take its slot.
	downloadStall = 5 * time.Second
)

type abortKey struct{}

// WithAbort returns a context for BeginDownload. abort must make a blocked send fail.
func WithAbort(ctx context.Context, abort func()) context.Context {
	return context.WithValue(ctx, abortKey{}, abort)
}

type downloads struct {
	pool *Pool
	open sync.Map // its keys are of type *Download
}

// Download is a snapshot that is being streamed to a client.
type Download struct {
	all     *downloads
	who     Principal
	abort   func()                    // nil if the API has its own write timeout
	sending atomic.Pointer[time.Time] // when the current call of Send began, or nil
}

// BeginDownload waits for a free slot, or for that of a stalled download, which it aborts. Unless
// it returns an error, Download.End must follow.
func (c *Cluster) BeginDownload(ctx context.Context) (*Download, error) {
	d := &Download{all: &c.downloads, who: HostAt(auth.CallerFrom(ctx).Client.Address())}
	d.abort, _ = ctx.Value(abortKey{}).(func())
	for !d.all.pool.Acquire(d.who, nil) {
		if c.abortStalledDownload() {
			continue
		}
		if d.all.pool.warning.isDue() {
			c.member.Logger.Warn("delaying a snapshot download: too many are in progress",
				"client", d.who.String())
		}
		if !wait.For(ctx, sampleInterval) {
			return nil, fmt.Errorf("%w: %d snapshots are already being sent", ErrThrottled,
				maxDownloads)
		}
	}
	d.all.open.Store(d, nil)
	return d, nil
}

func (c *Cluster) abortStalledDownload() bool {
	for key := range c.downloads.open.Range {
		d := key.(*Download)
		if at := d.sending.Load(); d.abort != nil && at != nil && time.Since(*at) >= downloadStall {
			c.member.Logger.Warn("aborted a stalled snapshot download to serve another one",
				"client", d.who.String())
			d.End()
			d.abort()
			return true
		}
	}
	return false
}

// Send calls send, which waits for the client.
func (d *Download) Send(send func() error) error {
	d.sending.Store(new(time.Now()))
	defer d.sending.Store(nil)
	return send()
}

// End frees the slot. Further calls do nothing.
func (d *Download) End() {
	if _, open := d.all.open.LoadAndDelete(d); open {
		d.all.pool.Release(d.who)
	}
}
