package main

import (
	"errors"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

var update = flag.Bool("update", false, "regenerate the published tables from the stored results")

// TestPublishedResults checks that the generated sections of the documents match the stored
// results.
func TestPublishedResults(t *testing.T) {
	production, err := readResults("..", productionFile)
	search, searchErr := readResults("..", searchFile)
	if err := errors.Join(err, searchErr); err != nil {
		t.Fatal(err)
	}
	if production.empty() {
		t.Skipf("%s does not exist: run make bench-production ARGS=--write", productionFile)
	}
	if *update {
		if err := errors.Join(production.publish(".."), search.publish("..")); err != nil {
			t.Fatal(err)
		}
	}
	// The apiserver part is optional, so a new table may lack all of its results.
	hasAPI := slices.ContainsFunc(production.Lines, func(l line) bool {
		return l.Part == "apiserver"
	})
	for _, f := range featured {
		exists := slices.ContainsFunc(production.allLines(), func(l line) bool {
			return l.Condition == f.condition && l.Metric == f.metric
		})
		if !exists && (hasAPI || f.condition != apiAllTitle) {
			t.Errorf("the featured result %q of %q does not exist", f.metric, f.condition)
		}
	}
	for _, s := range append(production.sections(), search.sections()...) {
		checkSection(t, filepath.Join("..", s.path), s.marks, s.text)
	}
}

func checkSection(t *testing.T, path string, m marks, want string) {
	t.Helper()
	doc, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if updated, err := m.replace(string(doc), want); err != nil || updated != string(doc) {
		t.Errorf("%s is out of date (%v): run go test -run %s . -args -update", path, err, t.Name())
	}
}
