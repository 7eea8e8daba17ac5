package main

import (
	"strings"
	"testing"

	"github.com/kvorum/kvorum/lab/harness/programs"
)

func TestMedian(t *testing.T) {
	for want, values := range map[float64][]float64{7: {7}, 3: {5, 1, 3}, 2.5: {4, 1, 3, 2}} {
		if got := median(values); got != want {
			t.Errorf("%v: got %v, want %v", values, got, want)
		}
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
	if got := commit(t.Context(), "../.."); !strings.HasPrefix(got, "unknown") {
		t.Errorf("got %q", got)
	}
}
