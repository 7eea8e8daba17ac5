package backupcmd

import (
	"strings"
	"testing"
	"time"
)

// TestIdleArchiveHint checks that the hint appears only well after the ten seconds within which a
// running cluster updates its archive.
func TestIdleArchiveHint(t *testing.T) {
	if got := idleArchiveHint(20 * time.Second); got != "" {
		t.Errorf("after 20 s: %q", got)
	}
	if got := idleArchiveHint(time.Hour); !strings.Contains(got, `"kvorum status" shows the cause`) {
		t.Errorf("after an hour: %q", got)
	}
}
