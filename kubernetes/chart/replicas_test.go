package chart

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	"helm.sh/helm/v4/pkg/engine"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic"
)

// live is a fake Kubernetes client that returns one object to the templates' lookup function.
type live struct {
	dynamic.NamespaceableResourceInterface
	object map[string]any
}

func (l live) GetClientFor(string, string) (dynamic.NamespaceableResourceInterface, bool, error) {
	return l, true, nil
}

func (l live) Namespace(string) dynamic.ResourceInterface { return l }

func (l live) Get(
	context.Context, string, metav1.GetOptions, ...string,
) (*unstructured.Unstructured, error) {
	return &unstructured.Unstructured{Object: l.object}, nil
}

func (live) List(context.Context, metav1.ListOptions) (*unstructured.UnstructuredList, error) {
	return &unstructured.UnstructuredList{Object: map[string]any{"kind": "List"}}, nil
}

// TestUpgradeAfterScale checks that an upgrade preserves a count set by kubectl scale unless the
// replicas value has changed.
func TestUpgradeAfterScale(t *testing.T) {
	chart, err := loader.LoadDir(chartDir)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		before string // count last set through Helm; "" if the release predates the annotation
		live   int64
		value  any
		want   int
	}{
		{"3", 3, 3, 3},
		{"3", 5, 3, 5},
		{"3", 0, 3, 0},
		{"3", 5, 7, 7},
		{"3", 5, 3.0, 5},
		{"", 5, 3, 3},
	} {
		set := map[string]any{"metadata": map[string]any{}, "spec": map[string]any{"replicas": c.live}}
		if c.before != "" {
			set["metadata"] = map[string]any{
				"annotations": map[string]any{"helm-replicas": c.before},
			}
		}
		values, err := util.ToRenderValues(chart, map[string]any{
			"replicas": c.value, "load": map[string]any{"clients": 1},
			"storage": map[string]any{"whenScaled": "Delete"},
		}, common.ReleaseOptions{Name: "kvorum", Namespace: "default", IsUpgrade: true},
			common.DefaultCapabilities)
		if err != nil {
			t.Fatal(err)
		}
		files, err := engine.RenderWithClientProvider(chart, values, live{object: set})
		if err != nil {
			t.Fatal(err)
		}
		// A cluster scaled to zero must keep its volumes.
		volumes := "whenScaled: Delete"
		if c.want == 0 {
			volumes = "whenScaled: Retain"
		}
		if text := files["kvorum/templates/members.yaml"]; !strings.Contains(text, volumes) {
			t.Errorf("%+v: want %q in\n%s", c, volumes, text)
		}
		for name, want := range map[string]string{
			"members.yaml": fmt.Sprintf("\n  replicas: %d\n", c.want),
			"load.yaml":    fmt.Sprintf("kvorum-%d.kvorum-members.default.svc:2379\"}", c.want-1),
			"NOTES.txt":    fmt.Sprintf("%d members are starting", c.want),
		} {
			if name == "load.yaml" && c.want == 0 {
				continue
			}
			if text := files["kvorum/templates/"+name]; !strings.Contains(text, want) {
				t.Errorf("%+v: %q is missing in %s:\n%s", c, want, name, text)
			}
		}
	}
}
