package runner

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/util/usage"
)

// TestSystemOf checks that executables are identified by their --version output.
func TestSystemOf(t *testing.T) {
	dir := t.TempDir()
	for output, want := range map[string]string{
		"etcd Version: 3.7.3": "etcd", "kvorum 1.0 (go)": "kvorum", "nginx": "",
	} {
		path := filepath.Join(dir, "program")
		if err := os.WriteFile(path, []byte("#!/bin/sh\necho '"+output+"'\n"), 0o700); err != nil {
			t.Fatal(err)
		}
		system, err := systemOf(t.Context(), path)
		if system.Name != want || want == "" && (!errors.As(err, new(*usage.Error)) ||
			!strings.Contains(err.Error(), output)) {
			t.Errorf("%s: %+v, %v", output, system, err)
		}
	}
	if _, err := systemOf(t.Context(), filepath.Join(dir, "none")); !errors.As(err,
		new(*usage.Error)) {
		t.Errorf("a missing executable: %v", err)
	}
}
