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
