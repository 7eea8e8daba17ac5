package autopilot

import (
	"strings"
	"testing"
)

// FuzzMountPoint checks that the innermost mount is found in any mount table.
func FuzzMountPoint(f *testing.F) {
	for _, seed := range []string{
		"1 1 0:1 / / rw\n2 1 0:2 /x /a\\040b/c rw\n",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		at, _ := mountPoint("1 1 0:1 / /a\\040b rw\n"+text, "/a b/c")
		if dir := strings.TrimSuffix(at, "/"); dir != "/a b" && dir != "/a b/c" {
			t.Errorf("%q: mounted at %q", text, at)
		}
	})
}
