package memberops

import (
	"strings"
	"testing"
)

func TestAuditLine(t *testing.T) {
	on, off := Status{Name: "a", Audited: new(true)}, Status{Name: "b", Audited: new(false)}
	old, down := Status{Name: "c"}, Status{Name: "d", Role: "unknown"}
	if got := AuditLine([]Status{on, down}) + AuditLine([]Status{off, old}); got != "" {
		t.Error(got)
	}
	if got := AuditLine([]Status{on, off, old}); !strings.Contains(got, "on b, c (not reported") {
		t.Error(got)
	}
}
