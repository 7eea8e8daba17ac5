//go:build !linux

package examples

import (
	"context"
	"os"
	"os/exec"
	"testing"
)

// inNetwork skips the test. Without namespaces, the READMEs' fixed ports may be in use.
func inNetwork(_ context.Context, t *testing.T, _ string) *exec.Cmd {
	t.Helper()
	t.Skip("SKIPPED: cannot create a network namespace")
	return nil
}

func TestMain(m *testing.M) { os.Exit(runInExamples(m)) }
