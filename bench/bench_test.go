package main

import (
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/interop/programs"
)

// toolOutput is abridged output of etcd's benchmark tool.
const toolOutput = `
Summary:
  Total:	0.5 secs.
  Slowest:	0.2 secs.
  Requests/sec:	20000.25

Response time histogram:
  0.0001 [1]	|

Latency distribution:
  10% in 0.001 secs.
  50% in 0.0025 secs.
  95% in 0.05 secs.
  99% in 0.1 secs.
  99.9% in 0.15 secs.
`

func TestParseReport(t *testing.T) {
	got, done, err := parseReport(toolOutput)
	want := sample{Throughput: 20000.25, P50: 2500 * time.Microsecond, P99: 100 * time.Millisecond}
	if err != nil || got != want || done != 10000 {
		t.Errorf("got %+v, %d requests, %v", got, done, err)
	}
	if _, _, err := parseReport(toolOutput +
		"\nError distribution:\n  [3]\tetcdserver: too many requests\n"); !errors.Is(err,
		errFailedRequests) || !strings.Contains(err.Error(), "too many") {
		t.Errorf("failed requests: %v", err)
	}
	if _, _, err := parseReport("dial error"); err == nil {
		t.Error("a report without results was accepted")
	}
}

func TestSpread(t *testing.T) {
	id := func(f float64) float64 { return f }
	for _, c := range []struct {
		in   []float64
		want spread
	}{
		{[]float64{7}, spread{7, 7, 7}},
		{[]float64{5, 1, 3}, spread{3, 1, 5}},
		{[]float64{4, 1, 3, 2}, spread{2.5, 1, 4}},
	} {
		if got := spreadOf(c.in, id); got != c.want {
			t.Errorf("%v: got %v, want %v", c.in, got, c.want)
		}
	}
}

func TestRunOrder(t *testing.T) {
	names := []string{"a", "b", "c"}
	if got := strings.Join(runOrder(names, 0), "") + strings.Join(runOrder(names, 1), "") +
		strings.Join(runOrder(names, 2), ""); got != "abccbaabc" {
		t.Errorf("got %s", got)
	}
	if got := strings.Join(rotate(names, 1), "") +
		strings.Join(rotate(names, 3), ""); got != "bcaabc" {
		t.Errorf("got %s", got)
	}
}

func TestCommandLine(t *testing.T) {
	got := strings.Join(puts(1000, 100, 5000, 8, 77, 256).commandLine([]string{"a:1", "b:2"}), " ")
	want := "--endpoints=a:1,b:2 --conns=100 --clients=1000 --precise put --sequential-keys " +
		"--key-size=8 --key-space-size=77 --val-size=256 --total=5000"
	if got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestReplaceSection(t *testing.T) {
	m := marks{"<!-- begin -->", "<!-- end -->"}
	doc := "before\n" + m.begin + "\nold\n" + m.end + "\nafter\n"
	got, err := m.replace(doc, "\nnew\n")
	want := "before\n" + m.begin + "\nnew\n" + m.end + "\nafter\n"
	if err != nil || got != want {
		t.Errorf("got %q, %v", got, err)
	}
	for _, bad := range []string{"", m.begin, m.end + m.begin} {
		if _, err := m.replace(bad, "x"); err == nil {
			t.Errorf("%q was accepted", bad)
		}
	}
}

func TestCommitOfAGivenExecutable(t *testing.T) {
	t.Setenv(programs.KvorumVariable, "some/kvorum")
	if got := commit(t.Context(), ".."); !strings.HasPrefix(got, "unknown") {
		t.Errorf("got %q", got)
	}
}

func TestRowsAreBounded(t *testing.T) {
	quick, full := rows(true), rows(false)
	for i := range full {
		if quick[i].load.total*10 != full[i].load.total ||
			!reflect.DeepEqual(quick[i].name, full[i].name) {
			t.Errorf("row %s: %d and %d requests", full[i].name, quick[i].load.total,
				full[i].load.total)
		}
	}
}
