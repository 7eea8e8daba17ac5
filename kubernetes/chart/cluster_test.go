package chart

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	"helm.sh/helm/v4/pkg/engine"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"
)

// cluster is a fake namespace with the release "kvorum", whose rollouts finish at once.
type cluster struct {
	t         *testing.T
	namespace string
	// objects has the keys KIND/NAME. It is nil under helm template.
	objects   map[string]map[string]any
	installed bool
}

func newCluster(t *testing.T) *cluster {
	return &cluster{t: t, namespace: "default", objects: make(map[string]map[string]any)}
}

// helmTemplate returns a cluster that the chart cannot look into.
func helmTemplate(t *testing.T) *cluster { return &cluster{t: t, namespace: "default"} }

func (c *cluster) lookup(_, kind, _, name string) map[string]any {
	if name != "" || c.objects == nil {
		return c.objects[kind+"/"+name]
	}
	items := []any{}
	for key, o := range c.objects {
		if strings.HasPrefix(key, kind+"/") {
			items = append(items, o)
		}
	}
	return map[string]any{"items": items}
}

// render returns the chart's files, or an error if Helm rejects the values.
func (c *cluster) render(values string) (map[string]string, error) {
	c.t.Helper()
	chart, err := loader.LoadDir(chartDir)
	if err != nil {
		c.t.Fatal(err)
	}
	all, err := util.ToRenderValues(chart, c.parse(values), common.ReleaseOptions{
		Name: "kvorum", Namespace: c.namespace, Revision: 1,
		IsInstall: !c.installed, IsUpgrade: c.installed,
	}, common.DefaultCapabilities)
	if err != nil {
		return nil, err
	}
	e := engine.Engine{Strict: true, CustomTemplateFuncs: map[string]any{"lookup": c.lookup}}
	return e.RenderWithContext(c.t.Context(), chart, all)
}

func (c *cluster) parse(text string) (out map[string]any) {
	c.t.Helper()
	if err := yaml.Unmarshal([]byte(text), &out); err != nil {
		c.t.Fatal(err)
	}
	return out
}

// apply installs or upgrades the release, and returns the text of its files.
func (c *cluster) apply(values string) (text string) {
	c.t.Helper()
	files, err := c.render(values)
	if err != nil {
		c.t.Fatalf("%s: %v", values, err)
	}
	for name, file := range files {
		text += file
		if c.objects == nil || !strings.HasSuffix(name, ".yaml") {
			continue
		}
		for _, document := range regexp.MustCompile(`(?m)^---\n`).Split(file, -1) {
			if o := (unstructured.Unstructured{Object: c.parse(document)}); o.GetKind() != "" {
				c.objects[o.GetKind()+"/"+o.GetName()] = o.Object
			}
		}
	}
	if c.objects != nil {
		c.installed = true
		c.scale(c.replicas())
	}
	return text
}

// reject checks that an upgrade fails with an error that contains want.
func (c *cluster) reject(values, want string) {
	c.t.Helper()
	if _, err := c.render(values); err == nil || !strings.Contains(err.Error(), want) {
		c.t.Errorf("%s: got %v, want an error with %q", values, err, want)
	}
}

func (c *cluster) setSpec() map[string]any {
	return c.objects["StatefulSet/kvorum"]["spec"].(map[string]any)
}

func (c *cluster) replicas() int { return int(c.setSpec()["replicas"].(float64)) }

// scale replaces the pods, as "kubectl scale" and a rollout do.
func (c *cluster) scale(replicas int) {
	c.setSpec()["replicas"] = float64(replicas)
	c.delete("Pod")
	for i := range replicas {
		name := fmt.Sprint("kvorum-", i)
		c.objects["Pod/"+name] = map[string]any{
			"metadata": map[string]any{"name": name, "labels": map[string]any{"app": "kvorum"}},
			"spec":     c.setSpec()["template"].(map[string]any)["spec"],
		}
		c.objects["PersistentVolumeClaim/data-"+name] = map[string]any{"kind": "claim"}
	}
}

// delete removes all objects of some kinds.
func (c *cluster) delete(kinds ...string) {
	maps.DeleteFunc(c.objects, func(key string, _ map[string]any) bool {
		kind, _, _ := strings.Cut(key, "/")
		return slices.Contains(kinds, kind)
	})
}

// uninstall keeps the volumes, and the objects with the resource policy "keep".
func (c *cluster) uninstall() {
	c.installed = false
	maps.DeleteFunc(c.objects, func(_ string, o map[string]any) bool {
		annotations := (&unstructured.Unstructured{Object: o}).GetAnnotations()
		return o["kind"] != "claim" && annotations["helm.sh/resource-policy"] != "keep"
	})
}
