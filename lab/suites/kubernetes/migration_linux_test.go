package kubernetes

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"net"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	core "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	apimeta "k8s.io/apimachinery/pkg/api/meta"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/tools/cache"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/harness"
)

var etcdBinary = flag.String("etcd", "", "the etcd server that TestRollingMigration replaces")

const (
	// maxAttempts is how often the client sends a request before it counts as failed.
	maxAttempts = 10
	writers     = 3
)

// TestRollingMigration replaces the etcd members of a running API server one at a time. No request
// of a retrying client may fail, no write may be lost, and informers must match a fresh list.
func TestRollingMigration(t *testing.T) {
	if *programs == "" || *etcdBinary == "" {
		t.Skip("needs kube-apiserver and etcd; run make suite NAME=test-kube-migration")
	}
	p := &plane{t: t, dir: t.TempDir()}
	p.config = p.file("kubeconfig")
	storage := startStorage(t, harness.Config{Program: []string{*etcdBinary}}, 3)
	free, err := procs.FreePorts(1)
	must(t, err)
	_, port, _ := net.SplitHostPort(free[0])
	// ConfigMaps are served from the watch cache, and Secrets directly from the storage.
	p.startAPI(storage.Addresses(), port, "--bind-address=127.0.0.1",
		"--etcd-compaction-interval=5s", "--watch-cache-sizes=secrets#0")
	until(t, "the default namespace exists", func(ctx context.Context) bool {
		_, err := p.client.CoreV1().Namespaces().Get(ctx, "default", meta.GetOptions{})
		return err == nil
	})
	informers := map[string]cache.Store{
		"configmaps": p.inform("configmaps", &core.ConfigMap{}),
		"secrets":    p.inform("secrets", &core.Secret{}),
	}

	w := &workload{plane: p}
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	for i := range writers {
		running.Go(func() { w.run(ctx, fmt.Sprint("writer-", i)) })
	}
	kvorum := filepath.Join(*bin, "kvorum")
	for i, m := range storage.Members {
		w.waitRounds(20)
		must(t, m.Stop(stepTimeout))
		m.Program = []string{kvorum, "etcd"}
		must(t, m.Start())
		phase := `"phase":"following"`
		if i == len(storage.Members)-1 {
			phase = `"phase":"complete"`
		}
		until(t, "the status has "+phase, func(ctx context.Context) bool {
			out, err := exec.CommandContext(ctx, kvorum, "migrate", "status", "-o", "json",
				"--endpoints", m.Client).Output()
			if strings.Contains(string(out), `"failed"`) || !m.Running() {
				t.Fatalf("%s\n%s", out, m.LogTail())
			}
			return err == nil && strings.Contains(string(out), phase)
		})
	}
	w.waitRounds(50)
	stop()
	running.Wait()
	for resource, store := range informers {
		p.checkInformer(resource, store)
	}
	t.Logf("%d requests, %d retries; the slowest took %v including retries", w.requests, w.retries,
		w.slowest.Round(time.Millisecond))
}

// inform runs an informer of the default namespace until the test ends.
func (p *plane) inform(resource string, kind runtime.Object) cache.Store {
	store, controller := cache.NewInformerWithOptions(cache.InformerOptions{
		ListerWatcher: cache.NewListWatchFromClient(p.client.CoreV1().RESTClient(), resource,
			"default", fields.Everything()),
		ObjectType: kind, Handler: cache.ResourceEventHandlerFuncs{},
	})
	go controller.RunWithContext(p.t.Context())
	until(p.t, "the informer has synced", func(context.Context) bool {
		return controller.HasSynced()
	})
	return store
}

// checkInformer waits until an informer has the names and versions of a fresh list.
func (p *plane) checkInformer(resource string, store cache.Store) {
	list, err := p.client.CoreV1().RESTClient().Get().Namespace("default").Resource(resource).
		Do(p.t.Context()).Get()
	must(p.t, err)
	want := make(map[string]string)
	must(p.t, apimeta.EachListItem(list, func(item runtime.Object) error {
		want[item.(meta.Object).GetName()] = item.(meta.Object).GetResourceVersion()
		return nil
	}))
	if len(want) < writers {
		p.t.Fatalf("the list of %s is %v", resource, want)
	}
	until(p.t, "the informer matches the list of "+resource, func(context.Context) bool {
		got := make(map[string]string)
		for _, item := range store.List() {
			got[item.(meta.Object).GetName()] = item.(meta.Object).GetResourceVersion()
		}
		return maps.Equal(got, want)
	})
	p.t.Logf("the informer matches a fresh list of %d %s", len(want), resource)
}

// workload creates, updates and deletes objects.
type workload struct {
	*plane
	rounds atomic.Int64

	mu                sync.Mutex
	requests, retries int
	slowest           time.Duration
}

func (w *workload) waitRounds(n int64) {
	goal := w.rounds.Load() + n
	until(w.t, "the writers make progress", func(context.Context) bool {
		return w.rounds.Load() >= goal
	})
}

// run increments a counter in a ConfigMap, and creates a Secret in each round. It deletes every
// second one.
func (w *workload) run(stop context.Context, name string) {
	configs, secrets := w.client.CoreV1().ConfigMaps("default"),
		w.client.CoreV1().Secrets("default")
	w.request(apierrors.IsAlreadyExists, func(ctx context.Context) error {
		_, err := configs.Create(ctx, &core.ConfigMap{
			ObjectMeta: meta.ObjectMeta{Name: name}, Data: map[string]string{"n": "0"},
		}, meta.CreateOptions{})
		return err
	})
	for n := 1; wait.For(stop, pollInterval); n++ {
		w.request(nil, func(ctx context.Context) error {
			config, err := configs.Get(ctx, name, meta.GetOptions{})
			if err != nil || config.Data["n"] == strconv.Itoa(n) {
				return err
			}
			if config.Data["n"] != strconv.Itoa(n-1) {
				w.t.Errorf("%s is %s after %d was acknowledged", name, config.Data["n"], n-1)
			}
			config.Data["n"] = strconv.Itoa(n)
			_, err = configs.Update(ctx, config, meta.UpdateOptions{})
			return err
		})
		secret := &core.Secret{ObjectMeta: meta.ObjectMeta{Name: fmt.Sprint(name, "-", n)}}
		w.request(apierrors.IsAlreadyExists, func(ctx context.Context) error {
			_, err := secrets.Create(ctx, secret, meta.CreateOptions{})
			return err
		})
		if n%2 == 0 {
			w.request(apierrors.IsNotFound, func(ctx context.Context) error {
				return secrets.Delete(ctx, fmt.Sprint(name, "-", n-1), meta.DeleteOptions{})
			})
		}
		w.rounds.Add(1)
	}
}

// request sends a request with retries. applied, if not nil, recognizes the error with which a
// retry fails because an earlier attempt took effect.
func (w *workload) request(applied func(error) bool, send func(context.Context) error) {
	began, attempt := time.Now(), 1
	for ; ; attempt++ {
		ctx, cancel := context.WithTimeout(w.t.Context(), stepTimeout/maxAttempts)
		err := send(ctx)
		cancel()
		repeated := applied != nil && applied(err)
		if err == nil || repeated && attempt > 1 {
			break
		}
		w.t.Logf("attempt %d: %v", attempt, err)
		if attempt == maxAttempts || repeated {
			w.t.Errorf("a request failed: %v", err)
			break
		}
		wait.For(w.t.Context(), time.Duration(attempt)*pollInterval)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.requests, w.retries = w.requests+1, w.retries+attempt-1
	w.slowest = max(w.slowest, time.Since(began))
}
