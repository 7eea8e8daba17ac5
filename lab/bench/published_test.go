package main

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "regenerate the published tables from the stored results")

// TestPublishedResults checks that the generated sections of the documents match the stored
// results.
func TestPublishedResults(t *testing.T) {
	for _, file := range []string{headlineFile, interfacesFile} {
		r, err := readResults("../..", file)
		if err == nil && *update {
			err = r.publish("../..")
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, l := range r.Lines {
			if file == headlineFile && r.Origins[l.Commit].Version == "" {
				t.Errorf("%s: %s has no version", l.Condition, l.Metric)
			}
		}
		if file == headlineFile && strings.Count(r.claims(), "- **") != len(claims) {
			t.Errorf("the results lack a claim of the README:\n%s", r.claims())
		}
		for _, s := range r.sections() {
			checkSection(t, filepath.Join("../..", s.path), s.marks, s.text)
		}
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
