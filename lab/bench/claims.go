package main

import (
	"errors"
	"fmt"
	"slices"
)

// claim is a bullet of the README's introduction.
type claim struct {
	// part and metric select the line that the bullet quotes: the last one, if there are several.
	part, metric string
	// alsoChecked lists further metrics of the part that must meet their targets.
	alsoChecked []string
	text        func(line) string
}

var claims = []claim{
	{toolPutName, rateMetric, nil, func(l line) string {
		ratios := l.ratiosOfRuns()
		return fmt.Sprintf("**%.1f to %.1f times as many durable puts** a second, in %d runs of "+
			"etcd's own benchmark.", slices.Min(ratios), slices.Max(ratios), len(ratios))
	}},
	{
		apiServerName, apiGetMetric, []string{apiGetTailMetric, apiListMetric, apiListTailMetric},
		func(l line) string {
			return fmt.Sprintf("**%s ms instead of %s ms** for a get of a quiet resource in a "+
				"busy Kubernetes cluster.", l.value(kvorumName, false), l.value(etcdName, false))
		},
	},
	{undoName, undoToTime + ", s", nil, func(l line) string {
		return fmt.Sprintf("**%s s to undo** a change of 1,000 keys among a million, on one "+
			"member.", l.value(kvorumName, false))
	}},
}

// linesOf returns the lines that have a part and a metric.
func (r results) linesOf(part, metric string) []line {
	return slices.DeleteFunc(slices.Clone(r.Lines), func(l line) bool {
		return l.Part != part || l.Metric != metric
	})
}

// claims renders the bullets of the README's introduction.
func (r results) claims() (text string) {
	for _, c := range claims {
		if lines := r.linesOf(c.part, c.metric); len(lines) > 0 {
			text += wrap("- "+c.text(lines[len(lines)-1]), "  ")
		}
	}
	return text
}

// checkClaims returns an error unless every line of every claim has met its target.
func (r results) checkClaims() (err error) {
	for _, c := range claims {
		for _, metric := range append([]string{c.metric}, c.alsoChecked...) {
			lines := r.linesOf(c.part, metric)
			if len(lines) == 0 {
				err = errors.Join(err, fmt.Errorf("%s: %s was not measured", c.part, metric))
			}
			for _, l := range lines {
				if met, checked := l.check(); !met || !checked {
					err = errors.Join(err, fmt.Errorf("a claim of the README does not hold: %s: "+
						"%s: %s", l.Condition, metric, l.target()))
				}
			}
		}
	}
	return err
}
