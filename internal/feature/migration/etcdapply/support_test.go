package etcdapply

import (
	"testing"

	"github.com/kvorum/kvorum/internal/kv/auth"
)

func TestUnguardedIn(t *testing.T) {
	all := auth.Unguarded{Basic: true, Maintenance: true, Disruptive: true}
	for version, want := range map[string]auth.Unguarded{
		"": {}, "3.3.27": {}, "3.4.23": all, "3.4.42": {}, "3.5.27": all, "3.5.28": {},
		"3.6.8": {Basic: true, Disruptive: true}, "3.6.9": {}, "3.7.0": {}, "3.8.0": {},
	} {
		if got := UnguardedIn(version); got != want {
			t.Errorf("%q: got %+v, want %+v", version, got, want)
		}
	}
}
