package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestMutantsApply catches a rename or a move that would otherwise break only the long run.
func TestMutantsApply(t *testing.T) {
	for _, m := range mutants {
		source, err := os.ReadFile(filepath.Join("..", "..", "..", m.file))
		if err != nil {
			t.Errorf("%s: %v", m.name, err)
		} else if n := strings.Count(string(source), m.from); n != 1 {
			t.Errorf("%s: %s contains %q %d times, want once", m.name, m.file, m.from, n)
		}
	}
}
