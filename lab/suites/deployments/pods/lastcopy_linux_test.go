package pods

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/harness/fakekubelet"
)

// TestPodsKeepTheLastCopy scales up onto a retained volume, after the other pods have lost theirs
// and have bootstrapped an empty cluster with the same ID.
func TestPodsKeepTheLastCopy(t *testing.T) {
	if !*withPods {
		t.Skip("takes half a minute; run make suite NAME=test-pods")
	}
	if os.Getenv(programVariable) == "" {
		t.Setenv(programVariable, build(t))
	}
	if !fakekubelet.Isolate(t, podTestTimeout) {
		return
	}
	s := newSet(t, os.Getenv(programVariable), filepath.Join(manifests, "kvorum.yaml"))
	for _, replicas := range []int{4, 3, 0} {
		must(t, s.Scale(replicas))
		must(t, s.AwaitReady())
	}
	for i := range 3 {
		must(t, os.RemoveAll(filepath.Join(s.volumes, s.member(i))))
	}
	must(t, s.Scale(4))
	for wait.For(t.Context(), pollInterval) {
		if !datadir.Removed(vfs.Default, filepath.Join(s.volumes, s.member(3))) {
			s.logs()
			t.Fatal("the retained volume does not hold the removed member")
		}
		text, _ := os.ReadFile(s.node.Log(namespace, s.member(3)))
		if strings.Contains(string(text), "may be the last copy") {
			return
		}
	}
}
