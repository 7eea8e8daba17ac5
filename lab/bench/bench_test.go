package main

import (
	"reflect"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/lab/harness/programs"
)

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
