package console

import (
	"testing"

	"github.com/kvorum/kvorum/internal/member/keys"
)

func TestUndoCheck(t *testing.T) {
	m, h := openPast(t, Config{})
	m.Keys.Retention = func() keys.Retention { return keys.Retention{SpareBytes: 0} }
	for query, want := range map[string]string{
		"key=a/k": "true", "key=a/&prefix=1": "true", "key=&prefix=1": "true", "key=a/": "false",
	} {
		want = `200 application/json {"compacted_soon":` + want + "}"
		if got := do(h, "GET", undoCheckPath+"?"+query); got != want {
			t.Errorf("%s: got %s", query, got)
		}
	}
}
