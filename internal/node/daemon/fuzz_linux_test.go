package daemon

import (
	"slices"
	"testing"
)

// FuzzParsers covers /proc/self/smaps.
func FuzzParsers(f *testing.F) {
	f.Add("1000-2000 r-xp 0 0:1 2 /k\nAnonymous: 0 kB\nSwap: 0 kB\n")
	f.Fuzz(func(t *testing.T, text string) {
		const writable = "\n3000-4000 rw-p 0 0:1 2 /k\nAnonymous: 0 kB\nSwap: 0 kB\n"
		got := unmodifiedMappings(text+writable, "/k")
		if !slices.Equal(got, unmodifiedMappings(text, "/k")) {
			t.Errorf("a writable mapping after %q is returned: %v", text, got)
		}
	})
}
