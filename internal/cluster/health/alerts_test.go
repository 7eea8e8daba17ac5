package health

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

const monitoringDir = "../../../deploy/monitoring/"

// findingAlerts returns the expression of each alert, except those about failed scrapes.
func findingAlerts(t *testing.T) map[string]string {
	var file struct {
		Groups []struct {
			Rules []struct{ Alert, Expr string }
		}
	}
	text, err := os.ReadFile(monitoringDir + "alerts.yaml")
	if err != nil || yaml.Unmarshal(text, &file) != nil || len(file.Groups) != 1 {
		t.Fatal("expected one group of rules:", err)
	}
	all := make(map[string]string)
	for _, r := range file.Groups[0].Rules {
		if r.Alert != "" && r.Alert != "KvorumMemberDown" && r.Alert != "KvorumAllMembersDown" {
			all[r.Alert] = r.Expr
		}
	}
	return all
}

func TestAlertsOnlySelectFindings(t *testing.T) {
	selector := regexp.MustCompile(`\bcode[=!~]+"(.*?)"`)
	for name, expr := range findingAlerts(t) {
		if !strings.Contains(expr, "kvorum:finding{") || strings.ContainsAny(expr, "<>[") {
			t.Errorf("%s has a condition of its own: make that a finding", name)
		}
		for _, match := range selector.FindAllStringSubmatch(expr, -1) {
			for code := range strings.SplitSeq(match[1], "|") {
				if _, known := rows[Code(code)]; !known {
					t.Errorf("%s selects the unknown code %s", name, code)
				}
			}
		}
	}
}

// ruleTest builds a test file for promtool.
type ruleTest struct{ series, checks string }

// scrape adds 40 minutes of a member's metrics. Each line has a name, the first value, its
// increase per minute, and any labels.
func (r *ruleTest) scrape(job, metrics string) {
	for line := range strings.Lines(metrics) {
		f := append(strings.Fields(line), "")
		r.series += fmt.Sprintf(`{series: '%s{job=%q,instance="a",%s}', values: %s+%sx40 stale},`,
			f[0], job, f[3], f[1], f[2])
	}
}

func (r *ruleTest) expect(firing bool, at, selector string) {
	expr := `ALERTS{alertstate="firing",` + selector + "}"
	if firing {
		expr = "absent(" + expr + ")"
	}
	r.checks += fmt.Sprintf("{expr: '%s', eval_time: %s, exp_samples: []},", expr, at)
}

// TestAlertsFire checks that every code raises an alert until it clears, and that every alert fires
// for some code.
func TestAlertsFire(t *testing.T) {
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Skip("requires Prometheus' promtool")
	}
	var test ruleTest
	test.scrape("healthy", "kvorum_healthy 1 0")
	test.expect(false, "39m", `job="healthy"`)
	for _, r := range table {
		for _, s := range []Store{{}, {Name: "a"}} {
			f := s.finding(Member{Name: "a"}, Observation{Code: r.code})
			job := fmt.Sprint("new-", f.Code, "-", f.Cluster)
			test.scrape(job, fmt.Sprintf(
				`kvorum_health_finding 1 0 code=%q,severity=%q,logical_cluster=%q,local="%t"`,
				f.Code, f.Severity, f.Cluster, f.Member != ""))
			test.scrape(job, "etcd_network_active_peers 0 0")
			test.expect(true, "39m", fmt.Sprintf("job=%q", job))
		}
	}
	test.expect(false, "47m", `job=~"new.*"`)
	for name := range findingAlerts(t) {
		test.expect(true, "39m", fmt.Sprintf(`job=~"new.*",alertname=%q`, name))
	}
	rules, _ := filepath.Abs(monitoringDir + "alerts.yaml")
	path := filepath.Join(t.TempDir(), "test.yaml")
	text := fmt.Appendf(nil, "{rule_files: [%q], tests: [{interval: 1m, input_series: [%s], "+
		"promql_expr_test: [%s]}]}", rules, test.series, test.checks)
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("promtool", "test", "rules", path, monitoringDir+"alerts_test.yaml")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
