package kubernetes

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"

	"github.com/kvorum/kvorum/lab/harness/fakekubelet"
)

// registry is the image name that the manual uses.
const registry = "registry.example.com/kvorum"

// nodes is the number of registered nodes. One agent runs the pods of all of them.
const nodes = 3

// agent connects a fakekubelet.Node to the API server. It runs scheduled pods, reports their
// status, and provisions claimed volumes.
type agent struct {
	t      *testing.T
	client *kubernetes.Clientset
	node   *fakekubelet.Node
	dir    string
	ctx    context.Context

	mu   sync.Mutex
	pods map[types.UID]*bound // Guarded by mu
	work sync.WaitGroup
}

// bound is a pod that is bound to the node.
type bound struct {
	*fakekubelet.Pod // nil until it starts
	end              func()
}

func startAgent(t *testing.T, p *plane) *agent {
	t.Helper()
	self, err := os.Executable()
	must(t, err)
	kvorum := fakekubelet.Image{Program: filepath.Join(*bin, "kvorum"), User: 65532}
	node, err := fakekubelet.NewNode(p.file("node"), map[string]fakekubelet.Image{
		"kvorum":         kvorum,
		registry:         kvorum,
		"leaderpage":     {Program: filepath.Join(*bin, "leaderpage"), User: 65532},
		"kvorum-elector": {Program: filepath.Join(*bin, "kvorum-elector"), User: 65532},
		"nginxinc/nginx-unprivileged": {
			Program: self, User: 101, Env: []string{appVariable + "=1"},
		},
	})
	must(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	a := &agent{
		t: t, client: p.client, node: node, dir: p.dir, ctx: ctx, pods: make(map[types.UID]*bound),
	}
	t.Cleanup(func() {
		cancel()
		a.work.Wait()
	})
	for i := range nodes {
		must(t, a.register(fmt.Sprintf("node-%d", i)))
	}
	serveServices(t, a)
	watch(a, p.client.CoreV1().RESTClient(), "persistentvolumeclaims",
		&core.PersistentVolumeClaim{}, func(c *core.PersistentVolumeClaim, _ bool) { a.claim(c) })
	watch(a, p.client.CoreV1().RESTClient(), "pods", &core.Pod{}, a.onPod)
	return a
}

// watch calls notify sequentially for every object of a kind and every change. It returns once the
// cache has synced.
func watch[T runtime.Object](
	a *agent, from rest.Interface, kind string, example T, notify func(o T, gone bool),
) cache.Store {
	store, informer := cache.NewInformerWithOptions(cache.InformerOptions{
		ListerWatcher: cache.NewListWatchFromClient(from, kind, "", fields.Everything()),
		ObjectType:    example,
		Handler: cache.ResourceEventHandlerFuncs{
			AddFunc:    func(o any) { notify(o.(T), false) },
			UpdateFunc: func(_, o any) { notify(o.(T), false) },
			DeleteFunc: func(o any) {
				if unknown, missed := o.(cache.DeletedFinalStateUnknown); missed {
					o = unknown.Obj
				}
				notify(o.(T), true)
			},
		},
	})
	a.work.Go(func() { informer.RunWithContext(a.ctx) })
	cache.WaitForCacheSync(a.ctx.Done(), informer.HasSynced)
	return store
}

// register creates a ready node.
func (a *agent) register(name string) error {
	capacity := core.ResourceList{
		"cpu": resource.MustParse("16"), "memory": resource.MustParse("64Gi"),
		"pods": resource.MustParse("100"),
	}
	n, err := a.client.CoreV1().Nodes().Create(a.ctx, &core.Node{
		ObjectMeta: meta.ObjectMeta{Name: name, Labels: map[string]string{
			"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": "zone-of-" + name,
		}},
		Status: core.NodeStatus{
			Capacity: capacity, Allocatable: capacity,
			Conditions: []core.NodeCondition{{Type: core.NodeReady, Status: core.ConditionTrue}},
			Addresses: []core.NodeAddress{
				{Type: core.NodeInternalIP, Address: fakekubelet.NodeAddress},
			},
		},
	}, meta.CreateOptions{})
	if err != nil {
		return err
	}
	n.Spec.Taints = nil // the node lifecycle controller is disabled, because it requires heartbeats
	_, err = a.client.CoreV1().Nodes().Update(a.ctx, n, meta.UpdateOptions{})
	return err
}

// onPod starts scheduled pods and stops deleted ones.
func (a *agent) onPod(pod *core.Pod, gone bool) {
	if pod.Spec.NodeName == "" {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	known := a.pods[pod.UID]
	switch {
	case known == nil && !gone:
		ctx, cancel := context.WithCancel(a.ctx)
		a.pods[pod.UID] = &bound{end: cancel}
		if pod.DeletionTimestamp != nil {
			cancel()
		}
		a.work.Go(func() { a.run(ctx, pod) })
	case known != nil && (gone || pod.DeletionTimestamp != nil):
		known.end()
	}
}

// run runs a pod until ctx is canceled, then deletes it.
func (a *agent) run(ctx context.Context, pod *core.Pod) {
	changed := make(chan struct{}, 1)
	running := a.start(ctx, pod, func() {
		select {
		case changed <- struct{}{}:
		default: // a notification is already pending
		}
	})
	if running != nil {
		a.mu.Lock()
		a.pods[pod.UID].Pod = running
		a.mu.Unlock()
		a.report(ctx, pod, running, changed)
		if err := running.Stop(); err != nil {
			a.t.Error(err)
		}
	}
	var now int64
	err := a.client.CoreV1().Pods(pod.Namespace).Delete(a.ctx, pod.Name, meta.DeleteOptions{
		GracePeriodSeconds: &now, Preconditions: meta.NewUIDPreconditions(string(pod.UID)),
	})
	if err != nil && a.ctx.Err() == nil && !errors.IsNotFound(err) && !errors.IsConflict(err) {
		a.t.Errorf("delete the pod %s: %v", pod.Name, err)
	}
}

// start retries until the pod's dependencies exist. It returns nil if ctx is canceled first.
func (a *agent) start(ctx context.Context, pod *core.Pod, changed func()) *fakekubelet.Pod {
	lastErr := ""
	for {
		p, err := a.startOnce(ctx, pod, changed)
		if err == nil {
			return p
		}
		if ctx.Err() != nil {
			return nil
		}
		if err.Error() != lastErr {
			lastErr = err.Error()
			a.t.Logf("pod %s is pending: %v", pod.Name, err)
		}
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
			return nil
		}
	}
}

func (a *agent) startOnce(
	ctx context.Context, pod *core.Pod, changed func(),
) (*fakekubelet.Pod, error) {
	open := pod.Spec.DeepCopy()
	if err := a.resolveSecrets(ctx, pod, open.Containers); err != nil {
		return nil, err
	}
	text, err := json.Marshal(open)
	if err != nil {
		return nil, err
	}
	spec, err := fakekubelet.ParseSpec(text)
	if err != nil {
		return nil, err
	}
	volumes, err := a.volumes(ctx, pod)
	if err != nil {
		return nil, err
	}
	api, err := a.client.CoreV1().Services("default").Get(ctx, "kubernetes", meta.GetOptions{})
	if err != nil {
		return nil, err
	}
	return a.node.Start(fakekubelet.Config{
		Name: pod.Name, Namespace: pod.Namespace, Spec: spec, Volumes: volumes, Changed: changed,
		Env: []string{
			"KUBERNETES_SERVICE_HOST=" + api.Spec.ClusterIP,
			fmt.Sprintf("KUBERNETES_SERVICE_PORT=%d", api.Spec.Ports[0].Port),
		},
	})
}

// report updates the pod's status after each change until ctx is canceled.
func (a *agent) report(
	ctx context.Context, pod *core.Pod, running *fakekubelet.Pod, changed <-chan struct{},
) {
	began := meta.Now()
	for {
		patch, err := json.Marshal(map[string]any{
			"metadata": map[string]any{"uid": pod.UID}, "status": status(pod, running, began),
		})
		if err == nil {
			_, err = a.client.CoreV1().Pods(pod.Namespace).Patch(ctx, pod.Name,
				types.StrategicMergePatchType, patch, meta.PatchOptions{}, "status")
		}
		again := (<-chan time.Time)(nil)
		if err != nil && ctx.Err() == nil {
			a.t.Logf("update the status of pod %s: %v", pod.Name, err)
			again = time.After(pollInterval)
		}
		select {
		case <-changed:
		case <-again:
		case <-ctx.Done():
			return
		}
	}
}

func status(pod *core.Pod, running *fakekubelet.Pod, began meta.Time) core.PodStatus {
	s := core.PodStatus{
		Phase: core.PodRunning, StartTime: &began, HostIP: fakekubelet.NodeAddress,
		PodIP: running.Address.String(), PodIPs: []core.PodIP{{IP: running.Address.String()}},
	}
	ready, done, failed := core.ConditionTrue, 0, 0
	for i, c := range running.States() {
		is := core.ContainerStatus{
			Name: c.Name, Image: pod.Spec.Containers[i].Image, Ready: c.Ready,
			RestartCount: int32(c.Restarts), Started: &c.Running,
		}
		switch {
		case c.Running:
			is.State.Running = &core.ContainerStateRunning{StartedAt: meta.NewTime(c.Started)}
		case c.Done:
			is.State.Terminated = &core.ContainerStateTerminated{ExitCode: int32(c.Status)}
			done++
			failed += min(c.Status, 1)
		default:
			is.State.Waiting = &core.ContainerStateWaiting{Reason: "Ended", Message: c.Last}
		}
		if !c.Ready {
			ready = core.ConditionFalse
		}
		s.ContainerStatuses = append(s.ContainerStatuses, is)
	}
	switch {
	case done < len(s.ContainerStatuses):
	case failed > 0:
		s.Phase = core.PodFailed
	default:
		s.Phase = core.PodSucceeded
	}
	for _, condition := range []core.PodCondition{
		{Type: core.PodInitialized, Status: core.ConditionTrue},
		{Type: core.ContainersReady, Status: ready}, {Type: core.PodReady, Status: ready},
	} {
		condition.LastTransitionTime = meta.Now()
		s.Conditions = append(s.Conditions, condition)
	}
	return s
}

// pod returns the running pod with the given name, or nil.
func (a *agent) pod(name string) *fakekubelet.Pod {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, b := range a.pods {
		if b.Pod != nil && b.Name == name && !b.Terminating() {
			return b.Pod
		}
	}
	return nil
}
