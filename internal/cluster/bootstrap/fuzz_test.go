package bootstrap

import (
	"strconv"
	"testing"
)

// FuzzParseSource checks the bounds of a DNS source, and that an address list round-trips.
func FuzzParseSource(f *testing.F) {
	for _, seed := range []string{
		"dns:a", "dns:a:1", "dns-srv:a", "a, b:1,https://[::1]:2", "::1",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		d := Defaults{"http", "2380"}
		source, _ := ParseSource(text, d, nil)
		switch s := source.(type) {
		case *hostSource:
			if port, _ := strconv.Atoi(s.defaults.Port); s.host == "" || port < 1 || port > 65535 {
				t.Errorf("%q is parsed as %s", text, s)
			}
		case list:
			if again, err := parseList(s.String(), d); err != nil || again.String() != s.String() {
				t.Errorf("%q became %s, and then %v, %v", text, s, again, err)
			}
		}
	})
}
