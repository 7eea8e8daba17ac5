package cdc

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/util/usage"
)

func TestUnnamedFeedWithoutAPositionRequiresARevision(t *testing.T) {
	c := startCluster(t)
	c.put("a")
	for _, to := range []string{"http://127.0.0.1:1/moved", filepath.Join(t.TempDir(), "moved")} {
		err := <-c.run(Flags{To: to}).ended
		if !usage.Is(err) || !strings.Contains(err.Error(), "pass --name or --rev") {
			t.Errorf("%s: %v", to, err)
		}
	}
}
