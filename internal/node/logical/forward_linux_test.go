package logical_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/testutil/fulltest"
	"github.com/kvorum/kvorum/internal/util/retry"
)

// TestStoppingMachineCompletesRequests stops the machine to which a client is connected, while the
// client's write waits for a disk for longer than a shutdown normally takes.
func TestStoppingMachineCompletesRequests(t *testing.T) {
	fulltest.Require(t)
	t.Parallel()
	for kind, via := range map[string]int{"local": 1, "forwarded": 2} {
		t.Run(kind, func(t *testing.T) {
			disk := newFaultyDisk()
			f := startTuned(t, via, func(_ int, cfg *node.Config) { cfg.Server.FS = disk })
			port := f.create(f.request("a", "m1"))
			f.put(port, "k", "before", via)
			conn, err := grpc.NewClient(f.address(via, port),
				grpc.WithTransportCredentials(insecure.NewCredentials()))
			f.must(err)
			defer conn.Close()
			watch, err := pb.NewWatchClient(conn).Watch(t.Context())
			f.must(err)

			syncing, reached := context.WithCancel(t.Context())
			stalled, resume := context.WithCancel(t.Context())
			disk.onWrite.Store(new(func(path string) {
				if strings.Contains(path, "/clusters/a-") && strings.Contains(path, "/log/") {
					reached()
					<-stalled.Done()
				}
			}))
			var requests sync.WaitGroup
			var putErr, watchErr error
			requests.Go(func() {
				defer reached()
				_, putErr = pb.NewKVClient(conn).Put(t.Context(), &pb.PutRequest{Key: []byte("k")})
			})
			requests.Go(func() {
				defer resume()
				_, watchErr = watch.Recv()
				retry.For(t.Context(), 1500*time.Millisecond)
			})
			<-syncing.Done()
			f.stop(via)
			requests.Wait()
			if putErr != nil || !strings.Contains(watchErr.Error(), "server stopped") {
				t.Errorf("the write returned %v, and the watch %v", putErr, watchErr)
			}
		})
	}
}
