package chart

import (
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	"helm.sh/helm/v4/pkg/engine"
)

// TestAutopilotOnlyInNewInstallations checks that an upgrade keeps the current setting.
func TestAutopilotOnlyInNewInstallations(t *testing.T) {
	chart, err := loader.LoadDir(chartDir)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		liveArg string // an argument of the existing pods; "" in a new installation
		value   any
		want    bool
	}{
		{"", "auto", true},
		{"", false, false},
		{"serve", "auto", false},
		{"serve", true, true},
		{"--autopilot", "auto", true},
		{"--autopilot", false, false},
	} {
		var set map[string]any
		if c.liveArg != "" {
			pod := map[string]any{"containers": []any{map[string]any{"args": []any{c.liveArg}}}}
			set = map[string]any{"spec": map[string]any{"template": map[string]any{"spec": pod}}}
		}
		values, err := util.ToRenderValues(chart, map[string]any{"autopilot": c.value},
			common.ReleaseOptions{Name: "kvorum", Namespace: "default", IsUpgrade: set != nil},
			common.DefaultCapabilities)
		if err != nil {
			t.Fatal(err)
		}
		files, err := engine.RenderWithClientProvider(chart, values, live{object: set})
		if err != nil {
			t.Fatal(err)
		}
		on := strings.Contains(files["kvorum/templates/members.yaml"], "- --autopilot\n")
		if on != c.want {
			t.Errorf("%+v: autopilot is %t", c, on)
		}
	}
}
