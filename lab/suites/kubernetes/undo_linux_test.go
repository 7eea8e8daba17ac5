package kubernetes

import (
	"context"
	"flag"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"

	"github.com/kvorum/kvorum/lab/harness"
)

var (
	undoObjects = flag.Int("undo-objects", 1000, "objects in the deleted namespace, at least 100")
	undoSettle  = flag.Duration("undo-settle", 2*time.Minute,
		"time between a restore and the comparison with the original")
	undoCompaction = flag.Duration("undo-compaction", 5*time.Second,
		"the API server's compaction interval in the undo tests; Kubernetes' default is 5m")
	undoKills = flag.Int("undo-kills", 10, "maximum number of times to kill one restore")
	undoSeed  = flag.Uint64("undo-seed", 1, "seed of the points at which a restore is killed")
)

// accident is the deletion of one object, which takes others with it.
type accident struct{ resource, name string }

var (
	deletedNamespace = accident{"namespace", "shop"}
	deletedCRD       = accident{"crd", "widgets.example.com"}
)

func (a accident) undelete() []string { return []string{"undelete", a.resource, a.name, "--yes"} }

// TestUndeleteFromKvorum restores from the archive, after the API server has compacted the history.
func TestUndeleteFromKvorum(t *testing.T) {
	u := newUndoPlane(t)
	u.serve(u.archivedKvorum(), *undoCompaction, u.keyFlag("current", secretKey))
	u.startControllers()
	u.createShop()
	for _, a := range []accident{deletedNamespace, deletedCRD} {
		u.trial(a.resource, a, func(u *undoPlane) {
			u.awaitCompaction()
			u.runPlugin(0, a.undelete()...)
		})
		u.trial(a.resource+"-killed", a, func(u *undoPlane) {
			u.awaitCompaction()
			u.runWithKills(a.undelete(), func() {})
		})
	}
}

// TestUndeleteFromEtcd restores from a snapshot file of etcd, and from the history of a live etcd.
func TestUndeleteFromEtcd(t *testing.T) {
	u := newUndoPlane(t)
	key := u.keyFlag("current", secretKey)
	u.serve(harness.Config{Program: []string{filepath.Join(*bin, "etcd-3.7")}}, 0, key)
	u.startControllers()
	u.createShop()
	u.settledState()
	snapshot := u.file("snapshot.db")
	_, err := u.command(filepath.Join(*bin, "kvorum"),
		[]string{"snapshot", "save", snapshot, "--endpoints", u.storageURL()})
	must(t, err)
	a := deletedNamespace
	u.trial("snapshot", a, func(u *undoPlane) {
		u.compact()
		u.source = []string{"--snapshot=" + snapshot, key}
		u.runPlugin(0, a.undelete()...)
	})
	u.trial("live", a, func(u *undoPlane) { u.runPlugin(0, a.undelete()...) })
	// After the first kill, the plugin's saved plan is the only copy of the objects.
	u.trial("killed-and-compacted", a, func(u *undoPlane) {
		u.runWithKills(a.undelete(), u.compact)
	})
}

// trial runs a subtest that causes an accident, repairs it, and compares the result with the
// original. If it fails, the test ends, because the next trial would start from a damaged cluster.
func (u *undoPlane) trial(name string, a accident, repair func(*undoPlane)) {
	passed := u.subtest(name, func(u *undoPlane) {
		original := u.settledState()
		damaged := u.cause(a.resource, a.name)
		u.t.Logf("%d of the cluster's %d objects were deleted", len(original)-len(damaged),
			len(original))
		deletedPods := u.watchDeletedPods()
		repair(u)
		time.Sleep(*undoSettle)
		u.checkRestored(original, damaged)
		if pods := deletedPods.ListKeys(); len(pods) > 0 {
			u.t.Errorf("pods were deleted during or after the restore: %v", pods)
		}
		u.checkShopWorks()
	})
	if !passed {
		u.t.FailNow()
	}
}

// cause deletes an object, and returns the state when all its dependents are gone as well.
func (u *undoPlane) cause(deleteArgs ...string) (state clusterState) {
	u.mustKubectl(append([]string{"delete"}, deleteArgs...)...)
	until(u.t, "the garbage collector has finished", func(context.Context) bool {
		state = u.settledState()
		exists := make(map[string]bool)
		for _, o := range state {
			exists[string(o.GetUID())] = true
		}
		for _, o := range state {
			if owner := meta.GetControllerOf(o); owner != nil && !exists[string(owner.UID)] {
				return false
			}
		}
		return true
	})
	return state
}

// watchDeletedPods returns a store that collects the pods that are deleted from now on.
func (u *undoPlane) watchDeletedPods() cache.Store {
	deleted := cache.NewStore(cache.DeletionHandlingMetaNamespaceKeyFunc)
	_, informer := cache.NewInformerWithOptions(cache.InformerOptions{
		ListerWatcher: cache.NewListWatchFromClient(u.client.CoreV1().RESTClient(), "pods", "",
			fields.Everything()),
		ObjectType: &core.Pod{},
		Handler: cache.ResourceEventHandlerFuncs{DeleteFunc: func(pod any) {
			_ = deleted.Add(pod) // Every pod has a key.
		}},
	})
	go informer.RunWithContext(u.t.Context())
	until(u.t, "the informer has synced", func(context.Context) bool {
		return informer.HasSynced()
	})
	return deleted
}

// runWithKills repeats a command until it completes. It kills up to -undo-kills runs with SIGKILL:
// the first one at its first write, and the others after a random number of writes. The write has
// then been applied, but the plugin has not received the response.
func (u *undoPlane) runWithKills(args []string, afterKill func()) {
	var writesLeft atomic.Int64
	reached := make(chan struct{}, 1)
	args = append(args, "--kubeconfig="+u.startProxy(func(request *http.Request) {
		left := writesLeft.Add(-1)
		if left == 0 {
			reached <- struct{}{}
		}
		if left <= 0 {
			<-request.Context().Done()
		}
	}))
	random := rand.New(rand.NewPCG(*undoSeed, 0))
	writes := 1
	for kills := range *undoKills {
		var out strings.Builder
		cmd := u.plugin(args...)
		cmd.Stdout, cmd.Stderr = &out, &out
		writesLeft.Store(int64(writes))
		must(u.t, cmd.Start())
		exited := make(chan error, 1)
		go func() { exited <- cmd.Wait() }()
		select {
		case err := <-exited:
			if err != nil || kills == 0 {
				u.t.Fatalf("the run after %d kills exited: %v\n%s", kills, err, &out)
			}
			u.t.Logf("the run after %d kills completed:\n%s", kills, &out)
			return
		case <-reached:
		}
		must(u.t, cmd.Process.Kill())
		<-exited
		u.t.Logf("killed the plugin at write %d of its run", writes)
		afterKill()
		time.Sleep(2 * time.Second) // The controllers act on the partial restore.
		// An object takes up to four writes, so the kills reach the end of the restore.
		writes = 1 + random.IntN(max(6**undoObjects / *undoKills, 1))
	}
	writesLeft.Store(1 << 62)
	u.runPlugin(0, args...)
}

// startProxy starts a proxy for the API server, and returns the path of a kubeconfig for it. The
// proxy calls written after each successful write, before it forwards the response.
func (u *undoPlane) startProxy(written func(*http.Request)) string {
	target, err := url.Parse(u.rest.Host)
	must(u.t, err)
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.Transport, err = rest.TransportFor(u.rest)
	must(u.t, err)
	// Requests that are in flight fail when the plugin is killed.
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) {
		w.WriteHeader(http.StatusBadGateway)
	}
	proxy.ModifyResponse = func(response *http.Response) error {
		request := response.Request
		isWrite := request.Method != http.MethodGet && !request.URL.Query().Has("dryRun")
		if isWrite && response.StatusCode < http.StatusMultipleChoices {
			written(request)
		}
		return request.Context().Err()
	}
	server := httptest.NewServer(proxy)
	u.t.Cleanup(server.Close)
	return u.write(`{"apiVersion": "v1", "kind": "Config", "current-context": "proxy",
		"clusters": [{"name": "proxy", "cluster": {"server": "` + server.URL + `"}}],
		"contexts": [{"name": "proxy", "context": {"cluster": "proxy"}}]}`)
}
