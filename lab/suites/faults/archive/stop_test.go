package archive

import (
	"path/filepath"
	"sync"
	"testing"

	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/archive/place"
)

// TestStopOfAllMembers checks that the leader completes the archive itself. Its successor exits
// before it could.
func TestStopOfAllMembers(t *testing.T) {
	url := filepath.Join(t.TempDir(), "archive")
	c := harness.StartCluster(t, harness.Config{Size: size, Flags: []string{"--archive=" + url}})
	s, err := place.Open(url, "", false)
	must(t, err)
	put := func() int64 {
		resp, err := c.Leader().Etcd().Put(t.Context(), "key", "value")
		must(t, err)
		return resp.Header.Revision
	}
	caughtUp(t, s, put())
	caughtUp(t, s, put()) // the recorder has just finished a step, and now pauses
	last := put()
	var stopping sync.WaitGroup
	for _, m := range c.Members {
		stopping.Go(func() {
			if err := m.Stop(stepMax); err != nil {
				t.Error(err)
			}
		})
	}
	stopping.Wait()
	catalog, err := archive.Load(t.Context(), s)
	must(t, err)
	if newest, _ := catalog.Newest(); int64(newest.Label) != last {
		t.Errorf("the archive ends at revision %d, want %d", newest.Label, last)
	}
}
