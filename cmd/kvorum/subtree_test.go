package main

import (
	"os"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/kvorum/kvorum/internal/cli/clientflags"
)

// TestSubtree runs testdata/subtree.txt against a real member. The input of each directive is a
// command line without "kvorum", followed by its standard input.
func TestSubtree(t *testing.T) {
	s := newServe(t, t.TempDir())
	s.start(t)
	t.Setenv(clientflags.EndpointsEnv, "http://"+s.client)
	dir := t.TempDir() + string(os.PathSeparator)
	datadriven.RunTest(t, "testdata/subtree.txt", func(t *testing.T, d *datadriven.TestData) string {
		line, stdin, _ := strings.Cut(d.Input, "\n")
		return runLine(t, stdin, strings.Fields(strings.ReplaceAll(line, "TMP/", dir))...).String()
	})
}
