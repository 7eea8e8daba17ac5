package metrics

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
	"github.com/kvorum/kvorum/replica/archive"
)

var writeDocs = flag.Bool("write-docs", false,
	"write the lists of docs/reference/metrics.md instead of comparing them")

// listItem matches the item of a metric in docs/reference/metrics.md, and captures its name.
var listItem = regexp.MustCompile("(?m)^- `([a-z_]+)`.*\n(?:  .*\n)*")

// formatItem returns the list item of a metric. Only Kvorum's own metrics have a description.
func formatItem(name, kind, help string) string {
	text := fmt.Sprintf("`%s` (%s)", name, kind)
	if strings.HasPrefix(name, "kvorum_") {
		text += ": " + help
	}
	wrapped := regexp.MustCompile(`(.{1,98})(?: |$)`).ReplaceAllString(text, "  $1\n")
	return "- " + strings.TrimLeft(wrapped, " ")
}

// referenceItems returns the list item of each metric.
func referenceItems(t *testing.T) map[string]string {
	t.Helper()
	m := exercised(t)
	m.Handler() // registers the handler's own metrics

	// A single member has no peers, alarms, migration, archive or witness.
	optional := checked(func(s sender) {
		c := m.member.Load()
		n := monitor.Measurements{
			ClusterVersion: "3.7.0", MigrationPhase: "complete",
			Alarms: []monitor.Alarm{{}}, Peers: []local.PeerMeasurement{{}},
		}
		c.collectServer(s, n)
		c.collectPeers(s, n)
		now := archive.Mark{Index: 1, Time: time.Now()}
		collectArchive(s, &monitor.BackupStatus{
			Status: archive.Status{Archived: now, Base: now, Untried: now.Time},
		})
		collectWitness(s, &witnessctl.Status{})
		s.resources([]monitor.Resource{{}})
		s.expiries("peer", map[string]time.Time{"leaf": {}})
		s.findings(health.Findings{{}}, "")
		s.logicalMembers(map[string]*clusterspb.LogicalMember{"a": {}})
	})

	items := make(map[string]string)
	served := prometheus.Gatherers{m.gatherer(nil, false)}
	for _, g := range []prometheus.Gatherer{served, optional} {
		families, err := g.Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range families {
			var labels []string
			for _, label := range f.GetMetric()[0].GetLabel() {
				labels = append(labels, "`"+label.GetName()+"`")
			}
			kind := strings.ToLower(f.GetType().String())
			if len(labels) > 0 {
				kind += " by " + strings.Join(labels, ", ")
			}
			items[f.GetName()] = formatItem(f.GetName(), kind, f.GetHelp())
		}
	}
	return items
}

// TestMetricsAreDocumented generates the type, the labels and the description of each metric in
// docs/reference/metrics.md. The page determines only the order and the sections, so to document a
// metric, add an item with its name and run make generate.
func TestMetricsAreDocumented(t *testing.T) {
	const path, leftOut = "../../../docs/reference/metrics.md", "\n## Left out\n"
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	page, rest, _ := strings.Cut(strings.ReplaceAll(string(data), "\r\n", "\n"), leftOut)
	items := referenceItems(t)
	want := listItem.ReplaceAllStringFunc(page, func(item string) string {
		name := listItem.FindStringSubmatch(item)[1]
		generated, ok := items[name]
		if !ok {
			t.Fatalf("docs/reference/metrics.md has %s, which is not served", name)
		}
		delete(items, name)
		return generated
	})
	for name := range items {
		if !strings.HasPrefix(name, "go_") && !strings.HasPrefix(name, "process_") {
			t.Errorf("docs/reference/metrics.md lacks %s: list it, and run make generate", name)
		}
	}
	if *writeDocs {
		if err := os.WriteFile(path, []byte(want+leftOut+rest), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if page != want {
		t.Error("docs/reference/metrics.md is out of date: run make generate")
	}
}
