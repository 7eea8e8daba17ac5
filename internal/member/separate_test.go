package member

import (
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/kv/store"
)

func TestIgnoredPeers(t *testing.T) {
	for _, test := range []struct {
		name, listed, members string
		removed               int
		want                  string
	}{
		{"ran alone", "a b c", "a", 0, "b and c"},
		{"two pairs", "a b c d", "a b", 0, "c and d"},
		{"ran alone before it joined", "a", "a", 0, "only member"},
		{"one removal explains too little", "a b c", "a", 1, "b and c"},
		{"as listed", "a b c", "a b c", 0, ""},
		{"joined", "a", "a b c", 0, ""},
		{"growing", "a b c", "a b", 0, ""},
		{"shrunk", "a b c", "a", 2, ""},
		{"replaced", "a b c", "a d e", 2, ""},
	} {
		listed := make(map[string][]string)
		for name := range strings.FieldsSeq(test.listed) {
			listed[name] = []string{"http://" + name}
		}
		var rows []store.Member // not started yet, so they have no names
		for name := range strings.FieldsSeq(test.members) {
			rows = append(rows, store.Member{PeerURLs: []string{"http://" + name}})
		}
		got := ignoredPeers("a", listed, rows, test.removed)
		if (got == "") != (test.want == "") || !strings.Contains(got, test.want) {
			t.Errorf("%s: got %q, want %q", test.name, got, test.want)
		}
	}
}
