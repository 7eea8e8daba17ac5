package repolint

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// submatches returns the first group of every match, sorted and without duplicates.
func submatches(pattern, text string) []string {
	var found []string
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		found = append(found, m[1])
	}
	slices.Sort(found)
	return slices.Compact(found)
}

func TestConsoleRoutesAreDocumented(t *testing.T) {
	var source strings.Builder
	for _, p := range files(t, ".go") {
		if strings.HasPrefix(p, "internal/api/console/") && !strings.HasSuffix(p, "_test.go") {
			source.WriteString(readFile(t, p))
		}
	}
	served := submatches(`= dataPath \+ "([\w/-]+)"`, source.String())
	_, table, _ := strings.Cut(readFile(t, "internal/api/console/README.md"), "\n| Endpoint |")
	table, _, _ = strings.Cut(table, "\n\n")
	documented := submatches("`([\\w/-]+)\\*?`", table)
	if len(served) == 0 || !slices.Equal(served, documented) {
		t.Errorf("the console serves\n%q\nbut internal/api/console/README.md lists\n%q",
			served, documented)
	}
}

func TestAlertsAreDocumented(t *testing.T) {
	defined := submatches(`alert: (\w+)`, readFile(t, "deploy/monitoring/alerts.yaml"))
	documented := submatches("`(Kvorum\\w+)`", readFile(t, "docs/operations/monitoring.md"))
	if len(defined) == 0 || !slices.Equal(defined, documented) {
		t.Errorf("the alerts are\n%q\nbut docs/operations/monitoring.md lists\n%q",
			defined, documented)
	}
}

// TestLimitsMatchFlags checks the limits page against the references that are generated from the
// flags. Limits that have no flag, or that are derived from one, are not checked.
func TestLimitsMatchFlags(t *testing.T) {
	limits := readFile(t, "docs/reference/limits.md")
	flags := readFile(t, "docs/reference/configuration.md") + readFile(t, "docs/reference/cli.md")
	for _, flag := range submatches("(`--[a-z-]+`)", limits) {
		if !strings.Contains(flags, flag+" |") {
			t.Errorf("docs/reference/limits.md names %s, which is not a flag", flag)
		}
	}
	for _, flag := range []string{
		"max-request-bytes", "max-txn-ops", "max-learners", "audit-log-max-size",
		"autopilot-replace-interval", "grpc-keepalive-min-time", "grpc-keepalive-interval",
		"grpc-keepalive-timeout",
	} {
		defaults := submatches("(?m)^\\| `--"+flag+"` \\| `(.+?)` \\|",
			readFile(t, "docs/reference/configuration.md"))
		if len(defaults) != 1 {
			t.Fatalf("--%s has the defaults %q", flag, defaults)
		}
		want := withUnit(defaults[0])
		row := `(?m)^\|[^|]+\|[^|]* ` + regexp.QuoteMeta(want) + `[ ;][^|]*\|[^|]*--` + flag
		if !regexp.MustCompile(row).MatchString(limits) {
			t.Errorf("docs/reference/limits.md does not give %s as the default of --%s", want, flag)
		}
	}
}

// withUnit formats a flag's default as the manual does. A number of at least 2^20 is a size.
func withUnit(value string) string {
	if n, err := strconv.ParseFloat(value, 64); err == nil && n >= 1<<20 {
		return fmt.Sprintf("%g MiB", n/(1<<20))
	}
	switch d, err := time.ParseDuration(value); {
	case err != nil:
		return strings.Replace(value, "MiB", " MiB", 1)
	case d >= time.Hour:
		return fmt.Sprintf("%g h", d.Hours())
	default:
		return fmt.Sprintf("%g s", d.Seconds())
	}
}
