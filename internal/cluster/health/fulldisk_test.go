package health

import (
	"strings"
	"testing"
)

func TestSymptomsOfAFullDiskRecommendFreeingSpace(t *testing.T) {
	m := Member{ID: "a", Name: "a", Observed: one(WritesRejected, "0 B is free")}
	s := Store{Members: []Member{m}}
	for _, code := range []Code{ReadFailed, WritesStalled} {
		f := s.finding(m, Observation{Code: code})
		if !strings.HasPrefix(f.Remedy, "free up") || f.Command != "" {
			t.Errorf("%s: %q and %q", code, f.Remedy, f.Command)
		}
	}
}

func TestDeletingKeysIsAdvisedOnlyIfItCanWork(t *testing.T) {
	for other, works := range map[Code]bool{DiskLow: true, DiskFull: false, AuditRejecting: false} {
		m := Member{ID: "a", Name: "a", Observed: one(other, "")}
		f := Store{Members: []Member{m}}.finding(m, Observation{Code: WritesRejected})
		if strings.Contains(f.Remedy, "delete keys") != works {
			t.Errorf("with %s: %q", other, f.Remedy)
		}
	}
}
