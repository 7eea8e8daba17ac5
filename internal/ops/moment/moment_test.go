package moment

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestParse(t *testing.T) {
	now := time.Date(2026, 12, 20, 2, 0, 0, 0, time.FixedZone("CET", 3600))
	for text, want := range map[string]string{
		"7": "revision 7", "90m": "20 00:30", "-90m": "20 00:30", "2d ago": "18 02:00",
		"now": "20 02:00", "1:59": "20 01:59", "23:55": "19 23:55", "00:30Z": "20 01:30",
		"2026-12-19 02:01": "19 02:01",
		"02:01":            "later than now", "2026-12-21": "in the future",
		"0": "expected a revision", "": "expected a revision", "soon": "expected a revision",
	} {
		m, err := Parse(text, now)
		got := fmt.Sprintf("revision %d, %s, %v", m.Revision,
			m.Time.In(now.Location()).Format("02 15:04"), err)
		if !strings.Contains(got, want) {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
		isDuration := slices.Contains([]string{"90m", "-90m", "2d ago", "now"}, text)
		if m.IsRelative != isDuration {
			t.Errorf("%q: IsRelative is %t", text, m.IsRelative)
		}
	}
}
