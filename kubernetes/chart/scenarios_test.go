package chart

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
)

func readText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// TestScenarios renders each scenario alone and with the add-on scenarios. The files have disjoint
// keys, so they can be concatenated.
func TestScenarios(t *testing.T) {
	const with = "recorded monitored"
	named := with
	for scenario, groups := range map[string][]string{
		"one-group":    {"kvorum"},
		"three-groups": {"kvorum-alpha", "kvorum-beta", "kvorum-gamma"},
		"six-groups": {
			"kvorum-alpha", "kvorum-beta", "kvorum-gamma", "kvorum-delta", "kvorum-epsilon",
			"kvorum-zeta",
		},
	} {
		named += " " + scenario
		for _, files := range []string{scenario, scenario + " " + with} {
			checkScenario(t, files, groups)
		}
	}
	files, err := filepath.Glob(filepath.Join(chartDir, "scenarios", "*"))
	if err != nil || len(files) != len(strings.Fields(named)) {
		t.Errorf("found scenario files %q, but the test covers %s: %v", files, named, err)
	}
}

func checkScenario(t *testing.T, files string, groups []string) {
	t.Helper()
	values := ""
	for name := range strings.FieldsSeq(files) {
		values += readText(t, filepath.Join(chartDir, "scenarios", name+".yaml"))
	}
	objects, notes := render(t, values)
	checkRestricted(t, objects)
	has := make(map[string][]string) // groups that have an object, by kind
	for _, o := range objects {
		name := groupOf(o, groups)
		if strings.Contains(o.text, "\n  name: "+name+"-settings\n") {
			o.kind = "settings"
		}
		has[o.kind] = append(has[o.kind], name)
		switch value := o.value.(type) {
		case *appsv1.StatefulSet:
			checkPod(t, value)
			if strings.Contains(o.text, "/raft-demo/default/"+name+`"`) {
				has["archive"] = append(has["archive"], name)
			}
		case *batchv1.Job:
			checkLoad(t, value, name)
			if !strings.Contains(notes, "job/"+value.Name+"\n") {
				t.Errorf("%s: the notes do not mention %s:\n%s", files, value.Name, notes)
			}
		}
	}
	each := []string{"StatefulSet", "Job", "ServiceAccount", "Secret", "settings"}
	if files != strings.Fields(files)[0] {
		each = append(each, "archive", "PodMonitor")
	}
	for _, kind := range each {
		if got := slices.Sorted(slices.Values(has[kind])); !slices.Equal(got,
			slices.Sorted(slices.Values(groups))) {
			t.Errorf("%s: %s for %q, want %q", files, kind, got, groups)
		}
	}
	if len(has["PrometheusRule"]) > 1 || len(has["ConfigMap"]) > 1 {
		t.Errorf("%s: want one set of rules and one dashboard for all groups: %v", files, has)
	}
}

// groupOf returns the group that an object belongs to, or "" for a shared object.
func groupOf(o object, groups []string) string {
	for _, name := range groups {
		if strings.Contains(o.text, "\n  name: "+name) {
			return name
		}
	}
	return ""
}

// checkLoad checks that a load job targets its own group and uses only existing flags.
func checkLoad(t *testing.T, job *batchv1.Job, group string) {
	t.Helper()
	_, page, _ := strings.Cut(readText(t, "../../docs/reference/cli.md"), "\n## kvorum hammer\n")
	page, _, _ = strings.Cut(page, "\n## ")
	c := job.Spec.Template.Spec.Containers[0]
	checkVariables(t, c)
	if at := c.Env[0]; at.Name != "KVORUM_ENDPOINTS" ||
		!strings.HasPrefix(at.Value, "http://"+group+"-0."+group+"-members.default.svc:2379,") {
		t.Errorf("%s: unexpected endpoints %+v", job.Name, at)
	}
	for _, arg := range c.Args[1:] {
		if name, _, _ := strings.Cut(arg, "="); !strings.Contains(page, "`"+name+"`") {
			t.Errorf("kvorum hammer has no flag %s", name)
		}
	}
	if c.Args[0] != "hammer" || len(c.Args) < 2 {
		t.Errorf("%s runs %q", job.Name, c.Args)
	}
}
