package keycmd

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/ops/subtree"
)

// TestSavedPlanOutlivesAnAtomicConflict covers a write that has compacted the history to make
// space, and has then failed its comparison.
func TestSavedPlanOutlivesAnAtomicConflict(t *testing.T) {
	var printed strings.Builder
	cmd := &cobra.Command{}
	cmd.SetErr(&printed)
	c := &subtreeChange{operation: "undo", planDir: t.TempDir(), atomic: true}
	p := &preparedChange{Plan: &subtree.Plan{}}
	if err := c.save(p); err != nil {
		t.Fatal(err)
	}
	err := c.keepPlan(cmd, p, false, subtree.ErrConflict)
	if _, statErr := os.Stat(c.saved.file.Name()); statErr != nil {
		t.Errorf("the plan is gone: %v", statErr)
	}
	canResume := strings.Contains(printed.String(), "subtree resume") &&
		!strings.Contains(printed.String(), "--atomic")
	if !errors.Is(err, subtree.ErrConflict) || !canResume {
		t.Errorf("got %v, and printed %q", err, &printed)
	}
}
