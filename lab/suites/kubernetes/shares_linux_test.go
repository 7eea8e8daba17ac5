package kubernetes

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// TestFullQuotaWithShares floods a store that mostly holds Secrets, first with widgets and then
// with pods. Each flood must be stopped and named, and its objects must remain usable.
func TestFullQuotaWithShares(t *testing.T) {
	if *programs == "" {
		t.Skip("needs the Kubernetes binaries; run make suite NAME=test-kube-quota")
	}
	for name, e := range encodings {
		t.Run(name, func(t *testing.T) {
			w := startWidgets(t, e, "--kubernetes-shares", "--quota-backend-bytes=16777216")
			w.mustKubectl("create", "serviceaccount", "default")
			for range 100 {
				must(t, w.createSecret(100_000))
			}
			createWidget := func(i int) error {
				_, err := w.create(fmt.Sprint("w", i), fmt.Sprintf(
					`, "finalizers": ["example.com/cleanup"], "annotations": {"a": %q}`, padding))
				return err
			}
			next := w.flood(createWidget)
			w.awaitBlame(`"widgets.example.com"`)

			for _, m := range w.storage.Members {
				must(t, m.Stop(stepTimeout))
				must(t, m.Start())
				must(t, m.Ready(t.Context()))
			}
			until(t, "a Secret is created", func(context.Context) bool {
				return w.createSecret(2000) == nil
			})
			if err := createWidget(next); err == nil || !strings.Contains(err.Error(), noSpace) {
				t.Errorf("a widget after a rolling restart: %v", err)
			}
			w.awaitBlame(`"widgets.example.com"`)

			w.flood(w.createPod)
			w.mustKubectl("patch", "pod", "p0", "--subresource=status", "--type=merge", "-p",
				fmt.Sprintf(`{"status": {"phase": "Running", "message": %q}}`, padding[:2000]))
			must(t, w.createSecret(2000))
			w.mustKubectl("delete", "pod", "p0", "p1")

			// Deletions keep their part of the allowance when updates have used up theirs.
			w.enlargeWidgets(next, 4000)
			if !e.encrypted { // a small encrypted update counts as a step of a deletion
				w.enlargeWidgets(next, 200)
			}
			for i := range 10 {
				w.mustKubectl("delete", "widget", fmt.Sprint("w", i+2), "--wait=false")
			}

			// The finalizer may be removed after the deletion has begun, or before.
			const release = `{"metadata": {"finalizers": null}}`
			w.mustKubectl("delete", "widget", "w0", "--wait=false")
			w.mustKubectl("patch", "widget", "w0", "w1", "--type=merge", "-p", release)
			w.mustKubectl("delete", "widget", "w1")
			if left := w.mustKubectl("get", "widget", "w0", "w1",
				"--ignore-not-found"); left != "" {
				t.Errorf("these widgets are left:\n%s", left)
			}
		})
	}
}

var padding = randomText(40_000)

// flood creates objects until one is rejected, and returns the number of that object.
func (w widgets) flood(create func(int) error) int {
	for i := 0; ; i++ {
		err := create(i)
		if err != nil && strings.Contains(err.Error(), noSpace) {
			return i
		}
		must(w.t, err)
	}
}

// enlargeWidgets adds annotations of a size to the first widgets in turn, until one is rejected.
func (w widgets) enlargeWidgets(count, size int) {
	w.flood(func(i int) error {
		patch := fmt.Appendf(nil, `{"metadata": {"annotations": {"a%d-%d": %q}}}`, size, i,
			randomText(size))
		return w.client.RESTClient().Patch(types.MergePatchType).
			AbsPath(widgetsPath, fmt.Sprint("w", i%count)).Body(patch).Do(w.t.Context()).Error()
	})
}

func (w widgets) createSecret(bytes int) error {
	_, err := w.client.CoreV1().Secrets("default").Create(w.t.Context(), &core.Secret{
		ObjectMeta: meta.ObjectMeta{GenerateName: "release-"},
		Data:       map[string][]byte{"release": make([]byte, bytes)},
	}, meta.CreateOptions{})
	return err
}

func (w widgets) createPod(i int) error {
	_, err := w.client.CoreV1().Pods("default").Create(w.t.Context(), &core.Pod{
		ObjectMeta: meta.ObjectMeta{
			Name: fmt.Sprint("p", i), Annotations: map[string]string{"a": padding},
		},
		Spec: core.PodSpec{Containers: []core.Container{{Name: "app", Image: "app"}}},
	}, meta.CreateOptions{})
	return err
}

// awaitBlame waits until "kvorum status" reports that a resource is rejected. It must never name
// the Secrets.
func (w widgets) awaitBlame(resource string) {
	args := []string{"status", "--endpoints", strings.Join(w.storage.Addresses(), ",")}
	until(w.t, "the status names "+resource, func(context.Context) bool {
		out, err := w.command(filepath.Join(*bin, "kvorum"), args)
		out = fmt.Sprint(out, err)
		if strings.Contains(out, `"secrets"`) {
			w.t.Fatalf("the status blames the Secrets:\n%s", out)
		}
		return strings.Contains(out, "are rejected: "+resource)
	})
}
