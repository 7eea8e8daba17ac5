package logical_test

import (
	"context"
	"strings"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

func TestFindingOfAThrottledClient(t *testing.T) {
	testrun.RequireFull(t)
	f := startTuned(t, 1, func(_ int, cfg *node.Config) { cfg.Server.Fairness.DefaultLimit = 1000 })
	c := f.client(nil, clientPort, 1)
	defer c.Close()
	var writer sync.WaitGroup
	defer writer.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	writer.Go(func() {
		put := &pb.PutRequest{Key: []byte("k"), Value: []byte(strings.Repeat("x", 200<<10))}
		for ctx.Err() == nil {
			_, _ = c.Put(ctx, put) // only the load matters
		}
	})
	f.shows(stop, health.ClientThrottled)
}
