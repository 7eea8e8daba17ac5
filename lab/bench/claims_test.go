package main

import (
	"slices"
	"strings"
	"testing"
)

func TestCheckClaims(t *testing.T) {
	var r results
	for _, c := range claims {
		for _, metric := range append([]string{c.metric}, c.alsoChecked...) {
			r.Lines = append(r.Lines, line{
				Part: c.part, Metric: metric, AtMost: 0.5,
				Values: map[string][]float64{kvorumName: {1}, etcdName: {2}},
			})
		}
	}
	if err := r.checkClaims(); err != nil {
		t.Errorf("all targets are met: %v", err)
	}
	for i, l := range r.Lines {
		missed, untargeted := l, l
		missed.AtMost, untargeted.AtMost = 0.4, 0
		for name, lines := range map[string][]line{
			"missed under a second condition": append(slices.Clone(r.Lines), missed),
			"without a target":                append(slices.Clone(r.Lines), untargeted),
			"not measured":                    slices.Delete(slices.Clone(r.Lines), i, i+1),
		} {
			err := results{Lines: lines}.checkClaims()
			if err == nil || !strings.Contains(err.Error(), l.Metric) {
				t.Errorf("%s is %s: got %v", l.Metric, name, err)
			}
		}
	}
}
