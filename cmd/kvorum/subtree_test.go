package main

import (
	"os"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/kvorum/kvorum/internal/cli/clientflags"
)

// TestSubtree runs a scenario in the format of TestScenarios, but against a real member.
func TestSubtree(t *testing.T) {
	s := newServe(t, t.TempDir())
	s.start(t)
	t.Setenv(clientflags.EndpointsEnv, "http://"+s.client)
	dir := t.TempDir() + string(os.PathSeparator)
	const path = "../../internal/kv/subtree/testdata/commands.txt"
	datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
		line, stdin, _ := strings.Cut(d.Input, "\n")
		return runLine(t, stdin, strings.Fields(strings.ReplaceAll(line, "TMP/", dir))...).String()
	})
}
