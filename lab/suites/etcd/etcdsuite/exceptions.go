package main

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// exception is a test or subtest that is known not to pass. A "*" in the name matches any text.
type exception struct {
	name, reason string
	// ran reports that a matching test finished, and needed that one did not pass.
	ran, needed bool
}

// sometimes is the reason prefix for a test that is also flaky with etcd and is allowed to pass.
const sometimes = "Sometimes: "

// covers reports whether the exception matches the test or one of its parents.
func (e *exception) covers(name string) bool {
	pieces := strings.Split(e.name, "*")
	rest, found := strings.CutPrefix(name, pieces[0])
	for _, piece := range pieces[1:] {
		if !found {
			break
		}
		if piece == "" {
			return true
		}
		_, rest, found = strings.Cut(rest, piece)
	}
	return found && (rest == "" || rest[0] == '/')
}

var (
	exceptionRow  = regexp.MustCompile("(?m)^\\| (`Test[^|]*) \\|([^|]*)\\|\\s*$")
	exceptionName = regexp.MustCompile("`([^`]+)`")
)

// parseExceptions parses the table rows whose first column lists backquoted test names. The second
// column is their reason.
func parseExceptions(page string) ([]*exception, error) {
	var out []*exception
	seen := make(map[string]bool)
	for _, row := range exceptionRow.FindAllStringSubmatch(page, -1) {
		reason := strings.TrimSpace(row[2])
		for _, name := range exceptionName.FindAllStringSubmatch(row[1], -1) {
			if reason == "" {
				return nil, fmt.Errorf("%s has no reason", name[1])
			}
			if seen[name[1]] {
				return nil, fmt.Errorf("%s is listed twice", name[1])
			}
			seen[name[1]] = true
			out = append(out, &exception{name: name[1], reason: reason})
		}
	}
	if len(out) == 0 {
		return nil, errors.New("no exceptions found: expected table rows that start with a test " +
			"name")
	}
	return out, nil
}

// exceptedWhole reports whether an exception covers the entire test.
func exceptedWhole(exceptions []*exception, name string) bool {
	for _, e := range exceptions {
		if e.covers(name) {
			return true
		}
	}
	return false
}
