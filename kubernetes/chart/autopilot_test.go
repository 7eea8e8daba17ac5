package chart

import (
	"regexp"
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
	const ifNew = "KVORUM_AUTOPILOT_IF_NEW"
	for _, c := range []struct {
		// live is an argument or a variable of the existing pods. It is "" in a new installation,
		// and under helm template.
		live  string
		value any
		want  string
	}{
		{"", "auto", ifNew},
		{"", false, ""},
		{"", true, "--autopilot"},
		{"serve", "auto", ""},
		{"serve", true, "--autopilot"},
		{"--autopilot", "auto", "--autopilot"},
		{"--autopilot", false, ""},
		{ifNew, "auto", ifNew},
		{ifNew, false, ""},
	} {
		var set map[string]any
		if c.live != "" {
			pod := map[string]any{"containers": []any{map[string]any{"args": []any{c.live}}}}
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
		found := regexp.MustCompile("--autopilot|"+ifNew).FindAllString(
			files["kvorum/templates/members.yaml"], -1)
		if got := strings.Join(found, " "); got != c.want {
			t.Errorf("%+v: the pods have %q", c, got)
		}
	}
}
