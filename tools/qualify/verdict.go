package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// verdictKind is the outcome of a step. The kinds ascend from the best to the worst.
type verdictKind int

const (
	passed verdictKind = iota
	notRun
	skipped
	failed
)

func (k verdictKind) String() string {
	return [...]string{"passed", "not run", "skipped", "failed"}[k]
}

type verdict struct {
	kind   verdictKind
	reason string // empty if the step has passed or has not run
}

func (v verdict) String() string {
	if v.reason == "" {
		return v.kind.String()
	}
	return v.kind.String() + ": " + v.reason
}

// verdict evaluates a step's result. Exit status 0 is not enough, because a test that lacks root or
// a program skips itself, and so does a pattern that matches no test.
func (r *record) verdict(s step) verdict {
	res, ran := r.Steps[s.name]
	mayBeSkipped := regexp.MustCompile("^(" + s.maySkip + ")$")
	unexpected := slices.DeleteFunc(slices.Clone(res.Skipped), mayBeSkipped.MatchString)
	switch {
	case !ran || res.Command != s.command():
		return verdict{kind: notRun}
	case res.Status != 0 && res.Cause != "":
		return verdict{failed, res.Cause}
	case len(res.Failed) > 0 && res.Status != 0:
		return verdict{failed, abbreviate(res.Failed)}
	case res.Status != 0:
		return verdict{failed, fmt.Sprint("exit status ", res.Status)}
	case len(unexpected) > 0:
		return verdict{skipped, abbreviate(unexpected)}
	case res.Counts[s.measures[0].unit] == 0:
		return verdict{skipped, "no " + s.measures[0].unit}
	}
	return verdict{kind: passed}
}

// abbreviate lists the first few names of tests.
func abbreviate(names []string) string {
	const shown = 3
	text := "`" + strings.Join(names[:min(shown, len(names))], "`, `") + "`"
	if len(names) > shown {
		text += fmt.Sprintf(" and %d more", len(names)-shown)
	}
	return text
}
