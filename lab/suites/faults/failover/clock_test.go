//go:build unix

package failover

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// buildWithClock builds a kvorum binary whose clocks can be changed with signals.
func buildWithClock(t *testing.T, repo, dir string) string {
	t.Helper()
	added := make(map[string]string)
	for _, name := range []string{"clock_linux_amd64.go", "clock_linux_amd64.s"} {
		added[filepath.Join(repo, "cmd", "kvorum", name)] = filepath.Join(repo, "lab/suites/faults/failover",
			"testdata", "clock", name)
	}
	text, err := json.Marshal(map[string]any{"Replace": added})
	must(t, err)
	overlay, out := filepath.Join(dir, "overlay.json"), filepath.Join(dir, "kvorum")
	must(t, os.WriteFile(overlay, text, 0o600))
	cmd := exec.CommandContext(t.Context(), "go", "build", "-overlay="+overlay,
		"-ldflags=-checklinkname=0", "-o", out, "./cmd/kvorum")
	cmd.Dir, cmd.Env = repo, append(os.Environ(), "CGO_ENABLED=0")
	if text, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	return out
}
