package pods

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/harness/fakekubelet"
)

// tenantSet is a set whose pods host logical clusters.
type tenantSet struct{ *set }

// newTenantSet reports false if the test has run in another process instead.
func newTenantSet(t *testing.T) (s tenantSet, ok bool) {
	if !*withPods {
		t.Skip("takes half a minute; run make suite NAME=test-pods")
	}
	if os.Getenv(programVariable) == "" {
		t.Setenv(programVariable, build(t))
	}
	if !fakekubelet.Isolate(t, podTestTimeout) {
		return s, false
	}
	s.set = newSet(t, os.Getenv(programVariable), filepath.Join(manifests, "kvorum.yaml"))
	t.Cleanup(func() {
		if t.Failed() {
			s.logs()
		}
	})
	return s, true
}

func (s tenantSet) resize(replicas int) {
	must(s.t, s.Scale(replicas))
	must(s.t, s.AwaitReady())
}

// run repeats a command until it succeeds with the wanted output. port, unless it is "", selects a
// cluster on the first pod.
func (s tenantSet) run(port, line, want string) {
	s.t.Helper()
	if port != "" {
		line += " --endpoints=" + s.pods[s.member(0)].Address.String() + ":" + port
	}
	for giveUp := time.Now().Add(time.Minute); ; {
		out, err := exec.CommandContext(s.t.Context(), os.Getenv(programVariable),
			strings.Fields(line)...).CombinedOutput()
		if err == nil && strings.Contains(string(out), want) {
			return
		}
		if time.Now().After(giveUp) || !wait.For(s.t.Context(), time.Second) {
			s.t.Fatalf("%s: %v: expected %q in:\n%s", line, err, want, out)
		}
	}
}

// TestPodsHandOverLogicalClusters removes two pods at once that hold a quorum of one logical
// cluster, and the only copies of two more.
func TestPodsHandOverLogicalClusters(t *testing.T) {
	s, ok := newTenantSet(t)
	if !ok {
		return
	}
	s.resize(3)
	s.resize(5)
	clusters := map[string]string{
		"24001": "three --machines=kvorum-4,kvorum-3,kvorum-0",
		"24002": "one --machines=kvorum-3", "24003": "deleted --machines=kvorum-4",
	}
	for port, flags := range clusters {
		s.run("2379", "cluster create --port="+port+" "+flags, "created")
		s.run(port, "put k kept", "")
	}
	s.run("2379", "cluster delete deleted", "")
	s.resize(3)
	s.run("2379", "cluster undelete deleted", "")
	for port := range clusters {
		s.run(port, "get k", "kept")
	}
	s.run("2379", "status", "")
	s.resize(4)
	s.run("2379", "cluster move one --to=kvorum-3", "moved")
}

// TestPodsRejoinWithTheirLogicalClusters recovers the root without a pod that has the only copy of
// a logical cluster, and follows the remedy that the pod logs.
func TestPodsRejoinWithTheirLogicalClusters(t *testing.T) {
	s, ok := newTenantSet(t)
	if !ok {
		return
	}
	volume := func(i int) string { return filepath.Join(s.volumes, s.member(i)) }
	s.resize(3)
	s.run("2379", "cluster create a --port=24001 --machines=kvorum-1", "created")
	s.run("24001", "put k kept", "")
	s.resize(0)
	must(t, os.RemoveAll(volume(2)))
	s.run("", "recover --yes --from=kvorum-0 --data-dir="+volume(0), "")
	must(t, s.Scale(3))
	remedy := ""
	for remedy == "" && wait.For(t.Context(), pollInterval) {
		text, _ := os.ReadFile(s.node.Log(namespace, s.member(1)))
		remedy = string(regexp.MustCompile(`member add kvorum-1 [^"\\]+`).Find(text))
	}
	s.run("2379", remedy, "")
	s.run("24001", "get k", "kept")
	s.run("2379", "status", "")
	if kept, _ := filepath.Glob(volume(1) + "/.autopilot/conflict-*"); len(kept) != 1 {
		t.Errorf("the kept files are %q", kept)
	}
}
