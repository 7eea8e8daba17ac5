package cli_test

import (
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
)

// TestPrefixHint checks that a key that looks like a prefix produces a hint. Without it, an
// administrator who forgets --prefix would unknowingly grant access to a single nonexistent key.
func TestPrefixHint(t *testing.T) {
	for key, want := range map[string]string{
		"users/": "users/ --prefix", "users/*": "users/ --prefix", "users/1": "",
	} {
		if got := cmdutil.PrefixHint([]byte(key)); (got == "") != (want == "") ||
			!strings.HasSuffix(got, want) {
			t.Errorf("%s: %q, want %q", key, got, want)
		}
	}
}
