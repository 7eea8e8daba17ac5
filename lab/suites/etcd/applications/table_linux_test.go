package applications

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/lab/harness"
)

var writeDocsFlag = flag.Bool("write-docs", false, "write the results to "+page)

const (
	page                 = "docs/guides/applications.md"
	tableBegin, tableEnd = "<!-- results: begin -->\n", "<!-- results: end -->\n"
)

// table renders one row for each application and setup that has run.
func (r *results) table() string {
	var b strings.Builder
	b.WriteString("| Program | Cluster | Kvorum | etcd |\n|---|---|---|---|\n")
	for _, a := range applications {
		for _, s := range setups {
			onKvorum := r.summary(cell{setup: s.name, server: kvorum, application: a.String()})
			onEtcd := r.summary(cell{setup: s.name, server: etcd, application: a.String()})
			if onKvorum != "" {
				fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", a, s.name, onKvorum, onEtcd)
			}
		}
	}
	return b.String()
}

// summary adds up the outcomes of all faults. It returns "" if there are none.
func (r *results) summary(at cell) string {
	var jobs, failed int
	var incidents []string
	for _, f := range allFaults {
		at.fault = f.name
		o := r.outcomes[at]
		if o.broken != nil {
			return "Does not recover from the " + f.name
		}
		jobs += o.jobs
		failed += o.failed
		if o.incidents > 0 {
			incidents = append(incidents, f.name)
		}
	}
	if jobs == 0 {
		return ""
	}
	text := fmt.Sprintf("%d of %d jobs failed", failed, jobs)
	if len(incidents) > 0 {
		text += "; incident in " + strings.Join(incidents, ", ")
	}
	return text
}

// readPage returns the page's path, and its text before, in and after the table.
func readPage(t *testing.T) (path, before, table, after string) {
	path = filepath.Join(harness.Builder(t).Repo, page)
	text, err := os.ReadFile(path)
	harness.Must(t, err)
	before, rest, begins := strings.Cut(string(text), tableBegin)
	table, after, ends := strings.Cut(rest, tableEnd)
	if !begins || !ends {
		t.Fatalf("%s lacks the markers of the table", page)
	}
	return path, before, table, after
}

func writeDocs(t *testing.T, table string) {
	if *applicationsFlag != "." || *faultsFlag+*setupsFlag != "" {
		t.Fatal("-write-docs requires a run of the whole suite")
	}
	path, before, _, after := readPage(t)
	harness.Must(t, os.WriteFile(path, []byte(before+tableBegin+table+tableEnd+after), 0o644))
}

func TestPageHasTheResultsOfThePinnedVersions(t *testing.T) {
	_, _, table, _ := readPage(t)
	for _, a := range applications {
		for _, s := range setups {
			runs := a.cannot == nil || !a.cannot(s)
			if strings.Contains(table, fmt.Sprintf("| %s | %s |", a, s.name)) != runs {
				t.Errorf("%s is out of date for %s on %s: run make suite NAME=test-applications "+
					"ARGS=-write-docs", page, a, s.name)
			}
		}
	}
}

func TestOnlyFaultsUnnoticedOnEtcdAreProblems(t *testing.T) {
	for _, c := range []struct {
		onKvorum, onEtcd outcome
		problems         int
	}{
		{outcome{failed: 1}, outcome{}, 0},
		{outcome{failed: 2}, outcome{}, 1},
		{outcome{failed: 2}, outcome{failed: 1}, 0},
		{outcome{incidents: 1}, outcome{failed: 5}, 1},
		{outcome{incidents: 1}, outcome{incidents: 1}, 0},
		{outcome{broken: errors.New("stuck")}, outcome{failed: 5}, 1},
		{outcome{}, outcome{incidents: 1, broken: errors.New("stuck")}, 0},
	} {
		r := results{outcomes: map[cell]outcome{
			{server: kvorum}: c.onKvorum, {server: etcd}: c.onEtcd,
		}}
		if got := r.problems(); len(got) != c.problems {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
