package main

import (
	"slices"
	"testing"
)

func TestAxis(t *testing.T) {
	for x, want := range map[float64]string{
		1: "1", 0.1: "0.1", 1000: "1 k", 16000: "16 k", 4096: "4 Ki", 65536: "64 Ki",
		1 << 20: "1 Mi", 1e7: "10 M",
	} {
		if got := short(x); got != want {
			t.Errorf("%v: got %q, want %q", x, got, want)
		}
	}
	var labels []string
	for _, tick := range decades(1, 100) {
		if tick.Label != "" {
			labels = append(labels, tick.Label)
		}
	}
	if !slices.Equal(labels, []string{"1", "10", "100"}) {
		t.Errorf("labels %q", labels)
	}
}
