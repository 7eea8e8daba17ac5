package main

import (
	"slices"
	"testing"

	"github.com/kvorum/kvorum/lab/bench/search"
)

func TestWorstFindings(t *testing.T) {
	var found []finding
	add := func(pair, row string, small, large [2]float64) {
		lines := rowLines(row, []search.Results{{row: small}}, []search.Results{{row: large}})
		for _, l := range lines {
			found = append(found, finding{pair, row, l})
		}
	}
	add("a", "slow", [2]float64{2, 1}, [2]float64{2, 1})
	add("b", "slow", [2]float64{3, 1}, [2]float64{3, 1})
	add("a", "grow", [2]float64{1, 20}, [2]float64{10, 20})
	add("c", "lower-fixed-cost", [2]float64{1, 100}, [2]float64{10, 120})
	add("d", "memory", [2]float64{1, 1}, [2]float64{1, 1})
	var got []string
	for _, f := range worstOf(found) {
		got = append(got, f.pair+" "+f.row+" "+f.Metric)
	}
	want := []string{"b slow " + timeMetric, "a grow " + growthMetric, "d memory " + residentMetric}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if rows := suspectsOf(found); rows["c"] != nil || !slices.Contains(rows["a"], "slow") {
		t.Errorf("got the suspects %v", rows)
	}
}
