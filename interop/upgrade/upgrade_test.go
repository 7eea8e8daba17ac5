package upgrade

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/cli/devcluster/procs"
	"github.com/kvorum/kvorum/internal/cli/memberops"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/interop/programs"
)

// acksBetween is the number of writes each client completes between two restarts.
const acksBetween = 50

// releasedLevels has the highest feature level of each release that has feature levels.
var releasedLevels = map[string]int{"0.2.0": 1}

// TestUpgrade upgrades from each release to the current source. It upgrades all members with
// --hold-upgrade, rolls them back, and then upgrades them without that flag.
func TestUpgrade(t *testing.T) {
	repo, err := programs.FindRepo()
	if err != nil {
		t.Fatal(err)
	}
	releases, err := filepath.Glob(filepath.Join(repo, "testdata", "releases", "*"))
	if err != nil || len(releases) == 0 {
		t.Fatalf("no releases: %v", err)
	}
	for _, dir := range releases {
		t.Run(filepath.Base(dir), func(t *testing.T) {
			old := buildRelease(t, repo, filepath.Base(dir))
			builder := programs.Builder{Repo: repo, Out: filepath.Join(repo, "interop", ".build")}
			now, err := builder.Kvorum(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			upgrade(t, old, now, releasedLevels[filepath.Base(dir)])
		})
	}
}

// expectOneHistory checks that the upgraded members have identified their common history, which
// protects them from members of any other.
func expectOneHistory(t *testing.T, program string, m *procs.Member) {
	t.Helper()
	text, err := exec.CommandContext(t.Context(), program, "conflict", "-o=json", "--timeout=1m",
		"--endpoints="+m.Client).Output()
	var result struct{ Sides []memberops.Side }
	if err = errors.Join(err, json.Unmarshal(text, &result)); err != nil ||
		len(result.Sides) != 1 || result.Sides[0].ID == "" {
		t.Errorf("kvorum conflict: %v\n%s", err, text)
	}
}

// buildRelease builds a release from the repository's history and returns the binary's path.
func buildRelease(t *testing.T, repo, name string) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	out := filepath.Join(cache, "kvorum", "releases")
	program := "kvorum-" + name
	if path := filepath.Join(out, program); isFile(path) {
		return path // releases never change, so all checkouts share their binaries
	}
	builder := programs.Builder{Repo: extractRelease(t, repo, name), Out: out}
	path, err := builder.Build(t.Context(), ".", program, "./cmd/kvorum")
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// extractRelease returns a temporary directory with the source of a release.
func extractRelease(t *testing.T, repo, name string) string {
	t.Helper()
	commit := name
	file := filepath.Join(repo, "testdata", "releases", name, "commit")
	if text, err := os.ReadFile(file); err == nil {
		commit = strings.TrimSpace(string(text))
	}
	exists := exec.CommandContext(t.Context(), "git", "-C", repo, "cat-file", "-e",
		commit+"^{commit}")
	if exists.Run() != nil {
		t.Skipf("SKIPPED: the upgrade from %s was not tested because this checkout does not "+
			"contain it; run git fetch --unshallow --tags", name)
	}
	source := t.TempDir()
	runIn(t, repo, "git", "archive", "--output="+filepath.Join(source, "source.tar"), commit)
	runIn(t, source, "tar", "-xf", "source.tar")
	return source
}

// runIn runs a command in a directory and returns its output.
func runIn(t *testing.T, dir string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Dir = dir
	text, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %v\n%s", args, err, text)
	}
	return string(text)
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// upgrade moves a cluster from the binary old to the binary now and back. Corruption checks compare
// the members' states every second.
func upgrade(t *testing.T, old, now string, oldLevel int) {
	system := procs.Kvorum(old)
	system.Extra = []string{"--corrupt-check-time=1s", "--compact-hash-check-time=1s"}
	c, err := procs.Start(t.Context(), procs.Config{System: system, Size: 3, Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		c.Kill()
		for _, m := range c.Members {
			if t.Failed() {
				t.Logf("log tail of %s:\n%s", m.Name, m.LogTail())
			}
		}
	})
	l := startLoad(t, c)
	awaitFeatureLevel(t, c.Members[0], oldLevel)
	hold := []string{"--hold-upgrade"}
	for _, step := range []struct {
		member  int
		program string
		flags   []string
	}{
		{0, now, nil}, {1, now, nil}, {2, now, hold}, // one member holds the whole cluster
		{1, old, nil}, {2, old, nil}, {0, old, nil},
		{2, now, nil}, {0, now, nil}, {1, now, nil},
	} {
		if err := l.await(t.Context(), acksBetween); err != nil {
			t.Fatal(err)
		}
		if level := featureLevel(t, c.Members[0]); level > oldLevel {
			t.Fatalf("the feature level rose to %d before the last step", level)
		}
		replace(t, c.Members[step.member], step.program, step.flags...)
		l.compact(t)
	}
	newest := offers(t, c.Members[0])
	awaitVersion(t, c.Members[0], newest)
	awaitFeatureLevel(t, c.Members[0], store.MaxFeatureLevel)
	if err := l.await(t.Context(), acksBetween); err != nil {
		t.Fatal(err)
	}
	if oldLevel < store.MaxFeatureLevel {
		expectRejected(t, c.Members[0], old)
	}
	replace(t, c.Members[0], now)
	if err := l.await(t.Context(), acksBetween); err != nil {
		t.Fatal(err)
	}
	l.finish(t)
	expectOneHistory(t, now, c.Members[0])
}

// replace restarts a member with another binary, as described in docs/operations/upgrades.md.
func replace(t *testing.T, m *procs.Member, program string, flags ...string) {
	t.Helper()
	if m.Running() {
		if err := m.Stop(phaseMax); err != nil {
			t.Fatal(err)
		}
	}
	m.Command[0] = program
	ctx, cancel := context.WithTimeout(t.Context(), phaseMax)
	defer cancel()
	if err := errors.Join(m.Start(flags...), m.Ready(ctx)); err != nil {
		t.Fatalf("%s with %s: %v", m.Name, filepath.Base(program), err)
	}
	t.Logf("%s runs %s", m.Name, filepath.Base(program))
}

// expectRejected checks that a binary older than the feature level refuses the data directory.
// The exit status differs between releases.
func expectRejected(t *testing.T, m *procs.Member, program string) {
	t.Helper()
	if err := m.Stop(phaseMax); err != nil {
		t.Fatal(err)
	}
	m.Command[0] = program
	ctx, cancel := context.WithTimeout(t.Context(), phaseMax)
	defer cancel()
	if err := m.Start(); err != nil {
		t.Fatal(err)
	}
	status, err := m.ExitStatus(ctx)
	if err != nil || status == 0 || !strings.Contains(m.LogTail(), "newer version") {
		t.Fatalf("an older binary exited with status %d, %v", status, err)
	}
}

// versions is the response of a member's /version endpoint.
type versions struct {
	Server  string `json:"etcdserver"`
	Cluster string `json:"etcdcluster"`
}

func versionsOf(ctx context.Context, m *procs.Member) (v versions, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+m.Client+"/version", nil)
	if err != nil {
		return v, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return v, err
	}
	defer resp.Body.Close()
	return v, json.NewDecoder(resp.Body).Decode(&v)
}

// offers returns the highest cluster version that a member's binary supports: its own version with
// patch level 0.
func offers(t *testing.T, m *procs.Member) string {
	t.Helper()
	v, err := versionsOf(t.Context(), m)
	numbers := strings.Split(v.Server, ".")
	if err != nil || len(numbers) != 3 {
		t.Fatalf("%s reports version %q: %v", m.Name, v.Server, err)
	}
	return strings.Join(slices.Concat(numbers[:2], []string{"0"}), ".")
}

// awaitVersion waits until the cluster version is want.
func awaitVersion(t *testing.T, m *procs.Member, want string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), phaseMax)
	defer cancel()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		v, err := versionsOf(ctx, m)
		if err == nil && v.Cluster == want {
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			t.Fatal(fmt.Errorf("the cluster version is %q, %v, want %s", v.Cluster, err, want))
		}
	}
}

// featureLevel returns the value of a member's kvorum_feature_level metric, or 0 if its release
// has none.
func featureLevel(t *testing.T, m *procs.Member) int {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet,
		"http://"+m.Client+"/metrics", nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(text), "\nkvorum_feature_level ")
	value, _, _ := strings.Cut(rest, "\n")
	level, err := strconv.Atoi(cmp.Or(value, "0"))
	if err != nil {
		t.Fatal(err)
	}
	return level
}

// awaitFeatureLevel waits until the feature level is want.
func awaitFeatureLevel(t *testing.T, m *procs.Member, want int) {
	t.Helper()
	timeout := time.After(phaseMax)
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for featureLevel(t, m) != want {
		select {
		case <-tick.C:
		case <-timeout:
			t.Fatalf("the feature level is %d, want %d", featureLevel(t, m), want)
		}
	}
}
