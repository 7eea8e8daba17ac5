package moment

import (
	"strings"
	"testing"
	"time"
	_ "time/tzdata"
)

func paris(t testing.TB) *time.Location {
	zone, err := time.LoadLocation("Europe/Paris")
	if err != nil {
		t.Fatal(err)
	}
	return zone
}

func TestParseTimestamp(t *testing.T) {
	now := time.Date(2026, 3, 1, 14, 3, 7, 0, paris(t))
	for want, texts := range map[string][]string{
		"2026-02-20T13:03:07Z": {
			"2026-02-20T13:03:07Z", "2026-02-20t13:03:07z", " 2026-02-20  14:03:07 ",
			"2026-02-20 13:03:07 UTC", "2026-02-20 14:03:07 CET", "2026-02-20T15:03:07+0200",
			"2026-02-20 15:03:07 +02:00", "2026-02-20 15:03:07+02", "2026-02-20 13:03:07+00",
			"2026-02-20 15:03:07 GMT+2", "2026-02-20 08:03:07 GMT-5", "2026-02-20 15:03:07 UTC+2",
			"2026-02-20 18:33:07 GMT+5:30", "2026-02-20 09:33:07 -0330", "20260220T130307.000Z",
			"20260220T140307", "2026-02-20 08:03:07 America/New_York", "@1771592587",
			"Fri Feb 20 14:03:07 CET 2026", "Fri 2026-02-20 14:03:07 CET",
			"2026-02-20 13:03:07 +0000 UTC", "2026-02-20 08:03:07 -0500 EST",
		},
		"2026-02-20T13:03:07.25Z": {
			"2026-02-20 14:03:07.250+01", "2026-02-20T13:03:07,25Z", "@1771592587.25",
		},
		"2026-02-20T13:03:00Z":   {"2026-02-20 14:03", "2026-02-20T13:03Z"},
		"2026-02-19T23:00:00Z":   {"2026-02-20"},
		"2026-03-01T13:03:07Z":   {"14:03:07", "13:03:07Z"},
		"2026-03-01T08:15:00Z":   {"9:15"},
		"2026-03-01T08:15:00.5Z": {"9:15:00.5"},
		"2026-02-28T13:04:00Z":   {"14:04", "13:04Z"},
		"2026-03-01T12:00:00Z":   {"01:00+13"}, // already March 2 in that zone
		"2025-10-26T00:30:00Z":   {"2025-10-26 02:30 CEST"},
		"2025-10-26T01:30:00Z":   {"2025-10-26 02:30 CET"},
	} {
		for _, text := range texts {
			got, err := ParseTimestamp(text, now)
			if err != nil || got.UTC().Format(time.RFC3339Nano) != want {
				t.Errorf("%q: got %v, %v; want %s", text, got.UTC(), err, want)
			}
		}
	}
	for want, texts := range map[string][]string{
		"expected a time": {
			"", "yesterday", "25:00", "2026-02-30", "20.02.2026 14:03", "1771592587",
			"@1771592587000", "0001-01-01T00:00:00Z", "2026-02-20 +02:00", "Fri 14:03",
		},
		"unknown or ambiguous": {
			"2026-02-20 14:03:07 EST", "2026-02-20 14:03:07 CEST", "2026-02-20 02:03:07 PM",
			"2026-02-20 14:03:07 +25", "2026-02-20 14:03:07 +530", "2026-02-20 14:03 +0200 UTC",
			"2026-02-20 14:03:07 Europe/Pariss", "2026-02-20 14:03:07 CET+1", "14:03 +01:00 PM",
		},
		"is a Friday":    {"Sat 2026-02-20 14:03:07"},
		"occurs twice":   {"2025-10-26 02:30"},
		"does not exist": {"2025-03-30 02:30"},
	} {
		for _, text := range texts {
			got, err := ParseTimestamp(text, now)
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%q: got %v, %v; want an error with %q", text, got, err, want)
			}
		}
	}
}

// FuzzTimestamp checks that no input is read as the zero time, which means "the newest
// state", and that the result agrees with the standard library for RFC 3339.
func FuzzTimestamp(f *testing.F) {
	for _, seed := range []string{
		"2026-02-20T15:03:07.5+02:00", "Fri Feb 20 14:03:07 CET 2026", "20260220T130307Z", "@1",
	} {
		f.Add(seed)
	}
	now := time.Date(2026, 3, 1, 14, 3, 7, 0, paris(f))
	f.Fuzz(func(t *testing.T, text string) {
		got, err := ParseTimestamp(text, now)
		if err != nil {
			return
		}
		want, err := time.Parse(time.RFC3339, text)
		if got.IsZero() || (err == nil && !got.Equal(want)) {
			t.Errorf("%q: got %v, want %v", text, got, want)
		}
	})
}
