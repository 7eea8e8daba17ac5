package repolint

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// metricName matches candidate metric names in a PromQL expression. It also matches some label
// names.
var metricName = regexp.MustCompile(`\b(?:etcd|kvorum|grpc|os|process|go)_\w+`)

// TestMonitoringUsesDocumentedMetrics checks the dashboard and the alert rules against
// docs/reference/metrics.md. A test in package metrics checks that page against a running member.
func TestMonitoringUsesDocumentedMetrics(t *testing.T) {
	var rules struct {
		Groups []struct {
			Rules []struct {
				Alert, Expr string
				Annotations map[string]string
			}
		}
	}
	if err := yaml.Unmarshal([]byte(readFile(t, "deploy/monitoring/alerts.yaml")), &rules); err != nil {
		t.Fatal(err)
	}
	queries := make(map[string][]string) // expressions by alert or panel
	for _, group := range rules.Groups {
		for _, r := range group.Rules {
			queries[r.Alert] = append(queries[r.Alert], r.Expr)
			if r.Alert != "" &&
				(r.Annotations["summary"] == "" || r.Annotations["description"] == "") {
				t.Errorf("%s needs a summary and a description", r.Alert)
			}
		}
	}
	var dashboard struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	text := readFile(t, "deploy/monitoring/dashboard.json")
	if err := json.Unmarshal([]byte(text), &dashboard); err != nil {
		t.Fatal(err)
	}
	for _, p := range dashboard.Panels {
		for _, target := range p.Targets {
			queries[p.Title] = append(queries[p.Title], target.Expr)
		}
	}
	if len(queries) < 20 {
		t.Fatalf("only %d panels and rules were found", len(queries))
	}
	served := documentedMetrics(t)
	for source, expressions := range queries {
		for _, name := range metricName.FindAllString(strings.Join(expressions, " "), -1) {
			for _, suffix := range []string{"_bucket", "_count", "_sum"} {
				whole := strings.TrimSuffix(name, suffix)
				if slices.Contains(served, whole) {
					name = whole
				}
			}
			if !slices.Contains(served, name) && !strings.HasPrefix(name, "process_") &&
				name != "grpc_code" && name != "grpc_method" {
				t.Errorf("%s uses %s, which is not in docs/reference/metrics.md", source, name)
			}
		}
	}
}

// documentedMetrics returns the names in the lists of exported metrics.
func documentedMetrics(t *testing.T) (names []string) {
	t.Helper()
	served, _, found := strings.Cut(readFile(t, "docs/reference/metrics.md"), "## Left out")
	if !found {
		t.Fatal("docs/reference/metrics.md has no section on omitted metrics")
	}
	for line := range strings.Lines(served) {
		if name, ok := strings.CutPrefix(line, "- `"); ok {
			name, _, _ = strings.Cut(name, "`")
			names = append(names, name)
		}
	}
	return names
}

// TestAlertsCoverATotalOutageAndOnlyKvorum: some critical rule must not depend on a metric
// from a live member, and rules on etcd's metric names must not match etcd's own targets.
func TestAlertsCoverATotalOutageAndOnlyKvorum(t *testing.T) {
	var rules struct {
		Groups []struct {
			Rules []struct {
				Alert, Expr string
				Labels      map[string]string
			}
		}
	}
	text := readFile(t, "deploy/monitoring/alerts.yaml")
	if err := yaml.Unmarshal([]byte(text), &rules); err != nil {
		t.Fatal(err)
	}
	outage := false
	for _, group := range rules.Groups {
		for _, r := range group.Rules {
			if r.Alert != "" && !strings.Contains(r.Expr, "kvorum") {
				t.Errorf("%s also matches etcd: join it with kvorum_build_info", r.Alert)
			}
			outage = outage || r.Labels["severity"] == "critical" &&
				strings.HasSuffix(r.Expr, "unless on (job) kvorum_build_info")
		}
	}
	if !outage {
		t.Error("no critical alert fires when all members are down")
	}
}
