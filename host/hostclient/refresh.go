package hostclient

import (
	"context"
	"time"

	"google.golang.org/grpc/resolver"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// refreshInterval is how often the member list is refreshed while nothing fails.
const refreshInterval = time.Minute

// refresher wraps the resolver of the target and keeps the member list current, also while the
// client is idle. Members that move one at a time would otherwise all leave the known addresses.
type refresher struct {
	resolver.Resolver
	f    *finder
	stop context.CancelFunc
}

func newRefresher(f *finder, target resolver.Resolver) refresher {
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		for {
			select {
			case <-f.stale:
			case <-time.After(refreshInterval):
			case <-ctx.Done():
			}
			if !wait.For(ctx, discoverInterval) {
				return
			}
			f.discover(ctx)
		}
	}()
	return refresher{target, f, stop}
}

// ResolveNow implements resolver.Resolver. gRPC calls it when a connection fails.
func (r refresher) ResolveNow(o resolver.ResolveNowOptions) {
	r.f.markStale()
	r.Resolver.ResolveNow(o)
}

// Close implements resolver.Resolver.
func (r refresher) Close() {
	r.stop()
	r.Resolver.Close()
}

// markStale schedules a refresh of the member list.
func (f *finder) markStale() {
	select {
	case f.stale <- struct{}{}:
	default:
	}
}
