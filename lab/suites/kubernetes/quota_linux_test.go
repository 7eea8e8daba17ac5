package kubernetes

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/lab/harness"
)

const (
	widgetPrefix = "/registry/example.com/widgets/"
	configPrefix = "/registry/configmaps/default/"
	widgetsPath  = "/apis/example.com/v1/namespaces/default/widgets"
	noSpace      = "database space exceeded"

	widgetDefinition = `apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: widgets, kind: Widget}
  versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
`
)

// TestFullQuota fills the quota of a custom resource. Other resources must stay writable, and every
// kind of kubectl delete must work although the quota has no byte left.
func TestFullQuota(t *testing.T) {
	if *programs == "" {
		t.Skip("needs the Kubernetes binaries; run make suite NAME=test-kube-quota")
	}
	for name, e := range encodings {
		t.Run(name, func(t *testing.T) {
			w := startWidgets(t, e)
			w.mustCreate("plain", "")
			w.mustCreate("finalized", fmt.Sprintf(`, "finalizers": ["example.com/cleanup"],
				"annotations": {"compressible": %q}`, strings.Repeat("x", 1000)))
			w.checkStored(widgetPrefix+"default/finalized", e.prefix(e.customPrefix()))
			for _, owner := range []string{"foreground", "orphan"} {
				w.mustCreate(owner+"-child", fmt.Sprintf(`, "ownerReferences": [{"kind": "Widget",
					"apiVersion": "example.com/v1", "name": %q, "uid": %q,
					"blockOwnerDeletion": true}]`, owner, w.mustCreate(owner, "")))
			}
			w.fill()
			w.checkOtherResources()

			w.exhaust()
			w.checkGrowthIsRejected("widget/finalized")
			w.mustKubectl("delete", "widget", "finalized", "--wait=false")
			// A controller reports its cleanup, and then removes its finalizer.
			w.mustKubectl("patch", "widget", "finalized", "--subresource=status", "--type=merge",
				"-p", `{"status": {"phase": "Terminating"}}`)
			w.mustKubectl("patch", "widget", "finalized", "--type=merge",
				"-p", `{"metadata": {"finalizers": null}}`)
			for _, args := range [][]string{
				{"plain"}, {"foreground", "--cascade=foreground"}, {"orphan", "--cascade=orphan"},
			} {
				w.exhaust()
				w.mustKubectl(append([]string{"delete", "widget"}, args...)...)
			}
			left := w.mustKubectl("get", "widgets", "--ignore-not-found", "-o", "name",
				"finalized", "plain", "foreground", "foreground-child", "orphan", "orphan-child")
			if left != "widget.example.com/orphan-child\n" {
				t.Errorf("these widgets are left, instead of only the orphan:\n%s", left)
			}

			// The runaway widgets all grow before the first one is removed.
			w.mustKubectl("delete", "widget", "orphan-child")
			w.exhaust()
			w.mustKubectl("delete", "widgets", "--all", "--cascade=foreground", "--wait=false")
			w.removeFinalizers("widgets")
			w.awaitEmpty(widgetPrefix)

			w.checkLargeConfigMaps()
		})
	}
}

// widgets is a control plane with the custom resource Widget.
type widgets struct {
	*plane
	storage  *harness.Cluster
	encoding encoding
}

func startWidgets(t *testing.T, e encoding, storageFlags ...string) widgets {
	p := &plane{t: t, dir: t.TempDir()}
	flags := append(e.flags(p), "--bind-address=127.0.0.1")
	p.config = p.file("kubeconfig")
	t.Setenv("KUBECONFIG", p.config)
	t.Setenv("KUBECACHEDIR", p.file("cache"))
	system := kvorumStorage()
	system.Flags = storageFlags
	storage := startStorage(t, system, 3)
	free, err := procs.FreePorts(1)
	must(t, err)
	_, port, _ := net.SplitHostPort(free[0])
	p.startAPI(storage.Addresses(), port, flags...)
	must(t, os.WriteFile(p.file("crd.yaml"), []byte(widgetDefinition), 0o600))
	p.mustKubectl("create", "-f", p.file("crd.yaml"))
	until(t, "widgets are served", func(ctx context.Context) bool {
		_, err := p.client.CoreV1().Namespaces().Get(ctx, "default", meta.GetOptions{})
		return err == nil && p.client.RESTClient().Get().AbsPath(widgetsPath).Do(ctx).Error() == nil
	})
	p.start("kube-controller-manager", "--controllers=garbage-collector-controller")
	return widgets{p, storage, e}
}

// create creates a widget with additional fields in its metadata, and returns its UID.
func (w widgets) create(name, metadata string) (string, error) {
	body, err := w.client.RESTClient().Post().AbsPath(widgetsPath).
		SetHeader("Content-Type", "application/json").
		Body(fmt.Appendf(nil, `{"apiVersion": "example.com/v1", "kind": "Widget",
			"metadata": {"name": %q%s}}`, name, metadata)).DoRaw(w.t.Context())
	if err != nil {
		return "", fmt.Errorf("%w: %s", err, body)
	}
	var created meta.PartialObjectMetadata
	err = json.Unmarshal(body, &created)
	return string(created.UID), err
}

func (w widgets) mustCreate(name, metadata string) string {
	w.t.Helper()
	uid, err := w.create(name, metadata)
	must(w.t, err)
	return uid
}

// fill sets a quota, and creates widgets with a finalizer until it rejects one.
func (w widgets) fill() {
	w.kvorum("quota", "set", "--prefix", widgetPrefix, "--max-bytes", "12KiB")
	for i := range 100 {
		_, err := w.create(fmt.Sprint("runaway-", i), `, "finalizers": ["example.com/cleanup"]`)
		if err != nil && strings.Contains(err.Error(), noSpace) {
			w.t.Logf("the quota rejected widget %d:\n%s", i+1, w.kvorum("quota", "list"))
			return
		}
		must(w.t, err)
	}
	w.t.Fatal("the quota rejected no widget")
}

// exhaust lowers the limit to the usage.
func (w widgets) exhaust() {
	w.kvorum("quota", "set", "--prefix", widgetPrefix, "--max-bytes", fmt.Sprint(w.usedBytes()))
	if _, err := w.create("extra", ""); err == nil || !strings.Contains(err.Error(), noSpace) {
		w.t.Fatalf("created a widget under a full quota: %v", err)
	}
}

// checkGrowthIsRejected enlarges an object that is not being deleted, under a full quota.
func (w widgets) checkGrowthIsRejected(object string) {
	note := randomText(100) // about as much as a deletion adds
	if w.encoding.encrypted {
		note = randomText(10_000) // less cannot be told from a deletion
	}
	_, err := w.kubectl("annotate", object, "note="+note)
	if err == nil || !strings.Contains(err.Error(), noSpace) {
		w.t.Fatalf("enlarged %s under a full quota: %.200v", object, err)
	}
}

// checkLargeConfigMaps deletes objects in protobuf. They hold real text, so that a timestamp
// changes the compressed size of some by much more than its own length.
func (w widgets) checkLargeConfigMaps() {
	const count, size = 30, 300_000
	text := w.mustKubectl("get", "--raw", "/openapi/v2")
	for i := range count {
		start := i * (len(text) - size) / count
		_, err := w.client.CoreV1().ConfigMaps("default").Create(w.t.Context(), &core.ConfigMap{
			ObjectMeta: meta.ObjectMeta{
				Name: fmt.Sprint("large-", i), Finalizers: []string{"example.com/cleanup"},
			},
			BinaryData: map[string][]byte{"text": []byte(text[start:][:size])},
		}, meta.CreateOptions{})
		must(w.t, err)
	}
	w.checkStored(configPrefix+"large-0", w.encoding.prefix(protobufPrefix))
	w.kvorum("quota", "set", "--prefix", configPrefix, "--max-bytes", "1")
	if used := w.usedBytes(); (used < count*size/2) != w.encoding.compressed {
		w.t.Fatalf("%d ConfigMaps of %d bytes take %d bytes", count, size, used)
	}
	w.checkGrowthIsRejected("configmap/other")
	w.mustKubectl("delete", "configmaps", "--all", "--wait=false")
	w.removeFinalizers("configmaps")
	w.awaitEmpty(configPrefix)
}

func (w widgets) checkStored(key, prefix string) {
	if value := w.kvorum("get", key); !strings.HasPrefix(value, prefix) {
		w.t.Fatalf("%s is stored as %.20q, want the prefix %q", key, value, prefix)
	}
}

func (w widgets) checkOtherResources() {
	ctx, configMaps := w.t.Context(), w.client.CoreV1().ConfigMaps("default")
	informer := w.inform("configmaps", &core.ConfigMap{})
	other, err := configMaps.Create(ctx,
		&core.ConfigMap{ObjectMeta: meta.ObjectMeta{Name: "other"}}, meta.CreateOptions{})
	must(w.t, err)
	other.Data = map[string]string{"data": strings.Repeat("x", 64<<10)}
	other, err = configMaps.Update(ctx, other, meta.UpdateOptions{})
	must(w.t, err)
	until(w.t, "the informer has the update", func(context.Context) bool {
		got, ok, _ := informer.Get(other)
		return ok && got.(*core.ConfigMap).ResourceVersion == other.ResourceVersion
	})
	w.mustKubectl("create", "namespace", "other")
	w.mustKubectl("get", "--raw", "/readyz")
	w.kvorum("status")
}

// removeFinalizers acts as the controller of a resource.
func (w widgets) removeFinalizers(resource string) {
	names := strings.Fields(w.mustKubectl("get", resource, "-o", "name"))
	w.mustKubectl(append([]string{"patch", "--type=merge", "-p",
		`{"metadata": {"finalizers": null}}`}, names...)...)
}

// awaitEmpty waits until a quota has no keys, and deletes it.
func (w widgets) awaitEmpty(prefix string) {
	until(w.t, "the quota is empty", func(context.Context) bool { return w.usedBytes() == 0 })
	w.kvorum("quota", "delete", "--prefix", prefix)
}

// usedBytes returns the usage of the only quota.
func (w widgets) usedBytes() int64 {
	var list []struct{ Bytes int64 }
	must(w.t, json.Unmarshal([]byte(w.kvorum("quota", "list", "-o", "json")), &list))
	return list[0].Bytes
}

func (w widgets) kvorum(args ...string) string {
	w.t.Helper()
	args = append(args, "--endpoints", w.storage.Addresses()[0])
	out, err := w.command(filepath.Join(*bin, "kvorum"), args)
	must(w.t, err)
	return out
}
