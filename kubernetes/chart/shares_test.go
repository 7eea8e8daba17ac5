package chart

import (
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	"helm.sh/helm/v4/pkg/engine"
	"k8s.io/client-go/dynamic"
)

// liveKinds is like live, but has one object for each kind.
type liveKinds map[string]map[string]any

func (l liveKinds) GetClientFor(
	_, kind string,
) (dynamic.NamespaceableResourceInterface, bool, error) {
	return live{object: l[kind]}, true, nil
}

func TestSharesOnlyInNewInstallations(t *testing.T) {
	chart, err := loader.LoadDir(chartDir)
	if err != nil {
		t.Fatal(err)
	}
	const variable = "KVORUM_KUBERNETES_SHARES"
	running := func(env string) liveKinds {
		pod := map[string]any{"containers": []any{map[string]any{"env": []any{env}}}}
		spec := map[string]any{"template": map[string]any{"spec": pod}}
		return liveKinds{"StatefulSet": {"spec": spec}}
	}
	retained := liveKinds{"PersistentVolumeClaim": {"kind": "PersistentVolumeClaim"}}
	for name, c := range map[string]struct {
		cluster   liveKinds // nil under helm template
		isUpgrade bool
		value     any
		want      bool
	}{
		"install":                  {liveKinds{}, false, "auto", true},
		"install, off":             {liveKinds{}, false, false, false},
		"retained volumes":         {retained, false, "auto", false},
		"upgrade":                  {running("POD_NAME"), true, "auto", false},
		"upgrade, on":              {running("POD_NAME"), true, true, true},
		"upgrade that has it":      {running(variable), true, "auto", true},
		"upgrade that has it, off": {running(variable), true, false, false},
		"upgrade adds a group":     {liveKinds{}, true, "auto", true},
		"template":                 {nil, false, "auto", false},
		"template, on":             {nil, false, true, true},
	} {
		values, err := util.ToRenderValues(chart, map[string]any{"kubernetesShares": c.value},
			common.ReleaseOptions{
				Name: "kvorum", Namespace: "default",
				IsInstall: !c.isUpgrade, IsUpgrade: c.isUpgrade,
			}, common.DefaultCapabilities)
		if err != nil {
			t.Fatal(err)
		}
		var files map[string]string
		if c.cluster == nil {
			files, err = engine.Render(chart, values)
		} else {
			files, err = engine.RenderWithClientProvider(chart, values, c.cluster)
		}
		if err != nil {
			t.Fatal(err)
		}
		got := strings.Contains(files["kvorum/templates/members.yaml"], variable)
		if got != c.want {
			t.Errorf("%s: the pods have the setting: %v", name, got)
		}
	}
}
