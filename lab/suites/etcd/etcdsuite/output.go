package main

import (
	"regexp"
	"strings"
)

// part is a test or subtest and its outcome: PASS, FAIL or SKIP.
type part struct{ name, end string }

// ended matches a test's result line. It can start mid-line, because servers write to the same
// output.
var ended = regexp.MustCompile(`--- (PASS|FAIL|SKIP): (Test\S*) \(`)

// leak is the error from etcd's TestMain when a test did not wait for a process that it started. It
// appears only when such a test runs alone.
const leak = "Unexpected goroutines running after all test(s)."

// parseOutput returns the outcomes of a test and its subtests. If the process ran no test, or
// failed without naming one (a panic or timeout), the test itself counts as failed.
func parseOutput(name, text string, succeeded bool) []part {
	var out []part
	failed := false
	for _, m := range ended.FindAllStringSubmatch(text, -1) {
		out = append(out, part{name: m[2], end: m[1]})
		failed = failed || m[1] == "FAIL"
	}
	if len(out) == 0 || (!succeeded && !failed && !strings.Contains(text, leak)) {
		out = append(out, part{name: name, end: "FAIL"})
	}
	return out
}

// notPassed returns the parts that did not pass, omitting parents whose outcome comes from a
// subtest.
func notPassed(parts []part) []part {
	var out []part
	for _, p := range parts {
		if p.end != "PASS" && !explained(p, parts) {
			out = append(out, p)
		}
	}
	return out
}

func explained(p part, parts []part) bool {
	for _, below := range parts {
		if below.end == p.end && strings.HasPrefix(below.name, p.name+"/") {
			return true
		}
	}
	return false
}
