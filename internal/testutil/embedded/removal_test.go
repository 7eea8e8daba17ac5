package embedded

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// TestRemovalFailsNoWrite removes the running leader while a client writes through all members.
func TestRemovalFailsNoWrite(t *testing.T) {
	testrun.RequireE2E(t)
	t.Parallel()
	ctx := bounded(t)
	cluster, members := map[string][]string{}, map[uint64]*kvorum.Member{}
	var configs []kvorum.Config
	var endpoints []string
	for i := range 3 {
		name, peers, clients := fmt.Sprint("m", i), listen(t), listen(t)
		cluster[name] = []string{"http://" + peers.Addr().String()}
		endpoints = append(endpoints, "http://"+clients.Addr().String())
		configs = append(configs, kvorum.Config{
			Name: name, DataDir: t.TempDir(), InitialCluster: cluster,
			PeerListeners: []net.Listener{peers}, ClientListeners: []net.Listener{clients},
			AdvertiseClientURLs: []string{endpoints[i]},
		})
	}
	for _, cfg := range configs {
		m, err := kvorum.Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer m.Close()
		members[m.ID()] = m
	}
	c, err := clientv3.New(clientv3.Config{Endpoints: endpoints})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for used := map[uint64]bool{}; len(used) < len(members); {
		resp, err := c.Get(ctx, "k")
		if err != nil {
			t.Fatal(err)
		}
		used[resp.Header.MemberId] = true
	}
	status, err := c.Status(ctx, endpoints[0])
	if err != nil {
		t.Fatal(err)
	}
	defer writeUntilStopped(ctx, t, c)()
	for { // a removal is rejected until the members have been connected for a while
		if _, err = c.MemberRemove(ctx, status.Leader); err == nil {
			break
		} else if !wait.For(ctx, 100*time.Millisecond) {
			t.Fatal(err)
		}
	}
	select {
	case <-members[status.Leader].Done():
	case <-ctx.Done():
		t.Error("the removed member did not stop")
	}
}

func writeUntilStopped(ctx context.Context, t *testing.T, kv clientv3.KV) (stop func()) {
	var stopped atomic.Bool
	var writers sync.WaitGroup
	for range 4 {
		writers.Go(func() {
			for !stopped.Load() && wait.For(ctx, 10*time.Millisecond) {
				if _, err := kv.Put(ctx, "k", "v"); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	return func() { stopped.Store(true); writers.Wait() }
}
