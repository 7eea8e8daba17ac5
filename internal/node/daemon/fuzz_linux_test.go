package daemon

import (
	"slices"
	"strings"
	"testing"
)

// FuzzParsers covers /proc/self/smaps and the redaction of arguments.
func FuzzParsers(f *testing.F) {
	for _, seed := range []string{
		"1000-2000 r-xp 0 0:1 2 /k\nAnonymous: 0 kB\nSwap: 0 kB\n", "p@ss/word?token=a",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		const writable = "\n3000-4000 rw-p 0 0:1 2 /k\nAnonymous: 0 kB\nSwap: 0 kB\n"
		got := unmodifiedMappings(text+writable, "/k")
		if !slices.Equal(got, unmodifiedMappings(text, "/k")) {
			t.Errorf("a writable mapping after %q is returned: %v", text, got)
		}
		args := []string{"--password", text, "--token=" + text, "--a=s3://u:" + text + "@h", text}
		HideSecrets(args)
		const want = "--password (hidden) --token=(hidden) --a=s3://(hidden)@h"
		if strings.Join(args[:4], " ") != want {
			t.Errorf("%q is not hidden: %q", text, args)
		}
	})
}
