package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/hammer"
)

// driver runs a workload and returns its throughput, latencies and request count. A driver that
// needs setup calls begin afterwards, so that the servers' earlier CPU use is excluded.
type driver func(
	ctx context.Context, endpoints []string, l load, begin func() error,
) (s sample, done int, err error)

// driverTimeout is far above normal latency, because a failed request aborts the benchmark.
const driverTimeout = time.Minute

// hammered runs a workload with package hammer, using connect to create the clients.
func hammered(
	ctx context.Context, l load, connect func(n int) hammer.ClientFunc,
) (s sample, done int, err error) {
	res, err := hammer.Run(ctx, hammer.Load{
		Clients: l.clients, Requests: int64(l.total), Timeout: driverTimeout,
	}, func(n int) (hammer.Client, error) { return connect(n), nil })
	switch {
	case err != nil:
		return s, 0, err
	case len(res.Errors) > 0:
		return s, 0, fmt.Errorf("%w: %s", errFailedRequests, res.Errors[0].Text)
	case res.All.Done == 0:
		return s, 0, errors.Join(errFailedRequests, ctx.Err())
	}
	return sample{
		Throughput: res.All.Throughput, P50: res.All.Latency.P50, P99: res.All.Latency.P99,
	}, int(res.All.Done), nil
}

// sampleOf summarizes a run in which done requests completed in the given time. It sorts the
// latencies in took, which must not be empty.
func sampleOf(took []time.Duration, done int, in time.Duration) sample {
	slices.SortFunc(took, cmp.Compare[time.Duration])
	return sample{
		Throughput: float64(done) / in.Seconds(), P50: took[len(took)/2],
		P99: took[len(took)*99/100],
	}
}

// dialAll opens conns connections to the endpoints, round-robin. The caller must close the returned
// connections even on error.
func dialAll(endpoints []string, conns int) (out []*grpc.ClientConn, err error) {
	for i := range conns {
		conn, err := dial(endpoints[i%len(endpoints)])
		if err != nil {
			return out, err
		}
		out = append(out, conn)
	}
	return out, nil
}

func closeAll(conns []*grpc.ClientConn) {
	for _, c := range conns {
		_ = c.Close() // No request is in flight.
	}
}

// grantTTL, in seconds, is long enough that no lease expires during a benchmark.
const grantTTL = 24 * 60 * 60

// Parameters of the pagination workload.
const (
	pageKeys        = 500
	pagesPerListing = keySpace / pageKeys
	pageClients     = 4
)

// pages is a workload of paginated lists like those of a Kubernetes API server: pages of pageKeys
// keys, each with a count of the remaining keys, all at the revision of the first page. Each page
// is one request.
func pages(total int) load {
	return load{
		clients: pageClients, conns: pageClients, total: total,
		drive: func(
			ctx context.Context, endpoints []string, l load, _ func() error,
		) (s sample, done int, err error) {
			var clients []*clientv3.Client
			defer func() {
				for _, c := range clients {
					err = errors.Join(err, c.Close())
				}
			}()
			for i := range l.conns {
				c, err := clientv3.New(clientv3.Config{
					Endpoints: []string{endpoints[i%len(endpoints)]}, Context: ctx,
				})
				if err != nil {
					return s, 0, err
				}
				clients = append(clients, c)
			}
			return hammered(ctx, l, func(n int) hammer.ClientFunc {
				return (&listing{client: clients[n%len(clients)]}).next
			})
		},
	}
}

// listing repeatedly reads all keys page by page.
type listing struct {
	client   *clientv3.Client
	key      string // start of the next page
	revision int64  // revision of the first page
	keys     int    // listed so far
}

// next reads a page.
func (l *listing) next(ctx context.Context) (string, error) {
	if l.key == "" {
		l.key = "\x00"
	}
	resp, err := l.client.Get(ctx, l.key, clientv3.WithFromKey(), clientv3.WithLimit(pageKeys),
		clientv3.WithRev(l.revision))
	if err != nil {
		return "page", err
	}
	l.keys += len(resp.Kvs)
	switch {
	case resp.Count < int64(len(resp.Kvs)) || resp.More != (resp.Count > int64(len(resp.Kvs))):
		return "page", fmt.Errorf("a page of %d keys reports count %d, more: %t",
			len(resp.Kvs), resp.Count, resp.More)
	case !resp.More && l.keys < keySpace:
		return "page", fmt.Errorf("listed %d keys, expected at least %d", l.keys, keySpace)
	case !resp.More:
		*l = listing{client: l.client}
		return "page", nil
	}
	l.key = string(resp.Kvs[len(resp.Kvs)-1].Key) + "\x00"
	if l.revision == 0 {
		l.revision = resp.Header.Revision
	}
	return "page", nil
}
