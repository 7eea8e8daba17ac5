package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/harness"
)

// TestLogicalClusters runs two API servers on logical clusters of six machines. One compacts every
// few seconds, and is moved to three other machines under load.
func TestLogicalClusters(t *testing.T) {
	if *programs == "" {
		t.Skip("needs kube-apiserver; run make suite NAME=test-kube-logical")
	}
	system := kvorumStorage()
	system.SeparateHosts = true
	root := startStorage(t, system, 6)
	moved, movedStore := startTenant(t, root, "moved", "--etcd-compaction-interval=2s")
	_, otherStore := startTenant(t, root, "other", "--etcd-compaction-interval=0")

	// Secrets are watched directly in the storage. The watch is not restarted if it ends.
	secrets, err := moved.client.CoreV1().Secrets("default").Watch(t.Context(), meta.ListOptions{})
	must(t, err)
	defer secrets.Stop()
	configs := moved.inform("configmaps", &core.ConfigMap{})

	w := &workload{plane: moved}
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	for i := range writers {
		running.Go(func() { w.run(ctx, fmt.Sprint("writer-", i)) })
	}
	lease, err := movedStore.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 5})
	must(t, err)
	expired := make(chan error, 1)
	go func() { expired <- keepAlive(ctx, movedStore, lease.ID) }()
	w.waitRounds(30)
	began := time.Now()
	_, err = moved.command(filepath.Join(*bin, "kvorum"), []string{
		"cluster", "move", "moved", "--to", "m4,m5,m6", "--endpoints", root.Members[0].Client,
	})
	must(t, err)
	took := time.Since(began)
	w.waitRounds(150) // longer than the lease's TTL
	stop()
	running.Wait()
	must(t, <-expired)
	moved.checkInformer("configmaps", configs)

	// Each round has created a Secret, and the watch must report those of a writer in order.
	next := map[int]int{}
	for added := int64(0); added < w.rounds.Load(); {
		select {
		case e := <-secrets.ResultChan():
			secret, ok := e.Object.(*core.Secret)
			if !ok {
				t.Fatalf("the watch ended with %v", e)
			}
			var writer, n int
			if _, err := fmt.Sscanf(secret.Name, "writer-%d-%d", &writer, &n); err == nil &&
				e.Type == "ADDED" {
				if added, next[writer] = added+1, next[writer]+1; n != next[writer] {
					t.Fatalf("the watch reported %s, expected number %d", secret.Name, next[writer])
				}
			}
		case <-time.After(stepTimeout):
			t.Fatalf("the watch reported %d of %d Secrets", added, w.rounds.Load())
		}
	}

	old := &pb.RangeRequest{Key: []byte("any"), Revision: 2}
	if _, err := movedStore.Range(t.Context(), old); err == nil {
		t.Error("the API server has not compacted its cluster")
	}
	if _, err := otherStore.Range(t.Context(), old); err != nil {
		t.Errorf("the other cluster: %v", err)
	}
	t.Logf("the move took %v; %d requests, %d retries; the slowest took %v including retries",
		took.Round(time.Millisecond), w.requests, w.retries, w.slowest.Round(time.Millisecond))
}

// startTenant creates a logical cluster on m1 to m3, and an API server that knows only their
// addresses. It also returns a client of the cluster.
func startTenant(
	t *testing.T, root *harness.Cluster, name string, flags ...string,
) (*plane, *client.Client) {
	p := &plane{t: t, dir: t.TempDir()}
	p.config = p.file("kubeconfig")
	free, err := procs.FreePorts(2)
	must(t, err)
	_, apiPort, _ := net.SplitHostPort(free[0])
	_, port, _ := net.SplitHostPort(free[1])
	_, err = p.command(filepath.Join(*bin, "kvorum"), []string{
		"cluster", "create", name, "--port", port, "--machines", "m1,m2,m3",
		"--endpoints", root.Members[0].Client,
	})
	must(t, err)
	endpoints := []string{"127.0.0.1:" + port, "127.0.0.2:" + port, "127.0.0.3:" + port}
	p.startAPI(endpoints, apiPort,
		append(flags, "--bind-address=127.0.0.1", "--watch-cache-sizes=secrets#0")...)
	until(t, "the default namespace exists", func(ctx context.Context) bool {
		_, err := p.client.CoreV1().Namespaces().Get(ctx, "default", meta.GetOptions{})
		return err == nil
	})
	store, err := client.Open(client.Config{Endpoints: endpoints})
	must(t, err)
	t.Cleanup(func() { _ = store.Close() })
	return p, store
}

// keepAlive renews a lease until ctx is done, and returns an error if the lease expires.
func keepAlive(ctx context.Context, c *client.Client, id int64) error {
	for wait.For(ctx, time.Second) {
		if resp, err := c.LeaseKeepAlive(ctx, id); err == nil && resp.TTL <= 0 {
			return errors.New("the lease has expired")
		}
	}
	return nil
}
